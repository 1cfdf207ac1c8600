"""What the commands do for a cluster whose nodes are containers.

lifecycle    `up` and `down`, which act on the containers
kind         the parts of `kubus kind` that differ
snapshot     `snapshot save` and `restore`, with one file for all containers
images       `image`, which gives each worker the same images
invocation   runs the user's command line in containers
refusals     the commands and options that cannot work, each with its alternative
routes       the table of which containers run each command, and the commands that need more than that
"""
