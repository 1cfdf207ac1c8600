# The deliberate changes to the interface since the latest release. Each key is a line that test_interface.py reports,
# and its value says what users gain. The changelog gives the upgrade step. For example:
#   "command kubus kill --signal defaults to 'TERM'": The actor can save its state.
"kubus.testing.cluster:Cluster.chaos thorough defaults to None": A store is tested against its strongest promises.
"kubus:AsyncCluster.chaos thorough defaults to None": A store is tested against its strongest promises.
"kubus:Cluster.chaos thorough defaults to None": A store is tested against its strongest promises.
"kubus:TemporaryCluster.chaos thorough defaults to None": A store is tested against its strongest promises.
