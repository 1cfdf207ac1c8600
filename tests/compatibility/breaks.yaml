# The deliberate changes to the interface since the latest release. Each key is a line that test_interface.py reports,
# and its value says what users gain. The changelog gives the upgrade step. For example:
#   "command kubus kill --signal defaults to 'TERM'": The actor can save its state.
"kubus.testing.cluster:Cluster.chaos thorough defaults to None": A store is tested against its strongest promises.
"kubus:AsyncCluster.chaos thorough defaults to None": A store is tested against its strongest promises.
"kubus:Cluster.chaos thorough defaults to None": A store is tested against its strongest promises.
"kubus:TemporaryCluster.chaos thorough defaults to None": A store is tested against its strongest promises.
"kubus.testing.cluster:Cluster.exec limit_s is gone": &one_limit Every call has one time limit, `timeout_s`.
"kubus.testing.cluster:Cluster.wait limit_s is gone": *one_limit
"kubus.testing.cluster:Cluster.watch limit_s is gone": *one_limit
"kubus:AsyncCluster.exec limit_s is gone": *one_limit
"kubus:AsyncCluster.wait limit_s is gone": *one_limit
"kubus:AsyncCluster.watch limit_s is gone": *one_limit
"kubus:Cluster.exec limit_s is gone": *one_limit
"kubus:Cluster.wait limit_s is gone": *one_limit
"kubus:Cluster.watch limit_s is gone": *one_limit
"kubus:TemporaryCluster.exec limit_s is gone": *one_limit
"kubus:TemporaryCluster.wait limit_s is gone": *one_limit
"kubus:TemporaryCluster.watch limit_s is gone": *one_limit
"kubus:Watch limit_s is gone": *one_limit
"kubus:Watch the positional parameters no longer begin with api, resource, namespace, label_selector, field_selector, timeout_s, limit_s": *one_limit
"kubus:Timeline.held is gone": &one_verdict A timeline has one verdict, `result`, with the outcomes of every other test.
"kubus:Timeline.verdict is gone": *one_verdict
"method supervisor.status response.actors is_paused defaults to False": Every supervisor reports it, so it is never None.
