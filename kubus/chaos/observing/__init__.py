"""The observers, each of which exercises or watches one subject of a test.

settings       the subjects of a test, their work and their limits
observers      chooses the observers of a recording
probe          runs the user's availability check
recovery       checks that Pods work again
crashes        keeps the logs of containers that exit
load           samples how busy the machine is
custom_actors  observes the work of the user's actors
steady_state   the background workload of writes and rollouts
"""
