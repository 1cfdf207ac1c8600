# How the programs of the latest release run. A selector is a regular expression that is searched in a program's place
# (the path of a file, or PAGE#HEADING), followed by a line break and its text.

# A scenario is a list of steps. The keys of a step:
#   take      selects programs. A file is saved, and a block of commands is run and compared with the page.
#   into      appends the programs to this file, instead of the one that they name
#   run       a command for what the page says in prose, or for checking an effect
#   prints    a regular expression for the output
#   status    the exit status, if it is not 0
# "passed in" excludes warnings, which many projects treat as errors. Only wait() on simulated nodes may warn.
# The slowest scenarios come first, so that parallel workers end together.
scenarios:
  chaos-result:
    - &simulated {run: kubus up --config simulated --detach}
    - {take: '^chaos.md.*print\(run.result\)', into: script.py, run: python script.py, prints: "^passed: "}
  chaos-replay:
    - *simulated
    - {take: '--timeline chaos.json\nkubus chaos --replay', prints: "passed: .*passed: "}
  operator-exploration:
    - {take: '^testing-operators.md[^\n]*\n# (passwords|crd)\.'}
    - {take: '\n# scenario.yaml\nignore'}
    - {take: '\nkubus explore scenario.yaml --fail-fast', status: 1, prints: "2 objects, expected 1"}
    - {take: '\nkubus explore scenario.yaml --replay', status: 1, prints: "2 objects, expected 1"}
  cronjob:
    - {take: ^examples/cronjob/}
    - {run: cd examples/cronjob && python run_chaos.py, prints: "^passed: "}
  failover:
    - {take: ^examples/web.yaml}
    - take: ^examples/failover.py
      run: python examples/failover.py
      prints: ' 3 ready\nkilled state@m\d.*\npartitioned web/web-.*replicaset controller'
  actor-faults:
    - {take: '^actor-faults.md[^\n]*\n# three.yaml'}
    - {take: '^actor-faults.md[^\n]*\n(import|def) ', into: test_faults.py}
    - {run: python -m pytest -o kubus_config=three.yaml, prints: " 5 passed"}
  image-of-programs:
    - {run: kubus up --detach}
    - {take: ^examples/chaos/build-image, run: sh examples/chaos/build-image flock}
    - {run: "kubectl run flock --image localhost/flock:local --restart Never --attach -- flock --version", prints: util-linux}
  python-guide:
    - {take: '^(python|pytest).md[^\n]*\n# (actors/greeter.py|app.yaml|pytest.ini|site/|tests/)'}
    - {take: '^python.md[^\n]*\n# cluster.yaml.*Greeter"}}'}
    - {run: python -m pytest, prints: " [468] passed"}
  sites:
    - {take: ^examples/sites.py, into: actors/sites.py}
    - {take: '\n# (actors/greeter.py|cluster.yaml.*actors.sites)', run: kubus up --config cluster.yaml --detach}
    - {take: '\nkubectl create clusterrolebinding sites'}
    - {run: kubectl create configmap blog && kubectl label configmap blog site=yes}
    - {run: kubectl get deployment blog, prints: 1/1}
  operator-tests:
    - {take: '^testing-operators.md[^\n]*\n# (passwords|crd|conftest|test_passwords|test_history)'}
    - {run: python -m pytest --kubus-nodes simulated, prints: " 3 passed in "}
  time-tests:
    - {take: '^time.md.*\ndef test_', into: test_time.py}
    - {run: python -m pytest --kubus-nodes simulated, prints: " [12] passed in "}
  replacements:
    - {take: '\n# replacements.py'}
    - {take: 'replacements:Binder', into: cluster.yaml, run: kubus up --config cluster.yaml --detach}
    - {take: '\nkubectl create clusterrolebinding binder', run: kubectl run web --image nginx}
    - {run: kubectl get pod web, prints: Running}
  course-actor:
    - {take: '^course.md[^\n]*\n# (quorum.yaml|last.py)', run: kubus up --config quorum.yaml --detach}
    - {take: '^course.md.*>>quorum.yaml'}
  scheduler-plugins:
    - {take: '^extending.md[^\n]*\n# (policies.py|cluster.yaml)', run: kubus up --config cluster.yaml --detach}
    - {run: kubectl create deployment web --image nginx --replicas 4}
    - {run: kubectl get events, prints: '3 node\(s\) already ran this app'}
  bus-script:
    - *simulated
    - {take: 'cluster\.kill\("kubelet@w1"\)', into: script.py, run: python script.py, prints: "kubelet@w1 serving$"}
  readme-script:
    - *simulated
    - {take: '^README.md#Send commands', prints: 'revision \d+|state@m1 serving\nstill here'}
  watch-script:
    - take: '^bus-client.md#Work with objects\nimport'
      into: script.py
      run: python script.py
      prints: "^ADDED {'color': 'red'}\nMODIFIED {'color': 'blue'}$"
  asyncio-script:
    - *simulated
    - {take: '^bus-client.md#Use asyncio', into: script.py, run: python script.py, prints: ^state@m1 Active$}
    - {take: '^bus-client.md#Send a command', prints: 'supervisor\.kill\(name.*"pid": \d+'}
  history:
    - *simulated
    - {take: '^history.md[^\n]*\nkub', prints: '\+ +replicas: 2.*hidden value 1.*ZXhhbXBsZQ=='}
    - {take: '^history.md[^\n]*\nimport', into: script.py, run: python script.py, prints: scaled from 1 to 2}
  tracing:
    - *simulated
    - {take: '^tracing.md#(Tracing|Select a change|Turn tracing)', prints: deployment controller web}
  access:
    - *simulated
    - {run: kubectl create namespace web}
    - {take: '\nkubus kubeconfig --user jane --group dev'}
    - {run: kubectl --kubeconfig jane.kubeconfig auth can-i create deployments -n web, prints: ^yes$}
  snapshots:
    - *simulated
    - {run: kubectl create configmap note}
    - {take: '^(backup.md#Back up and restore one|backup.md#Verify)', run: kubectl get configmap note}

# Documented changes that a program of the release meets. An entry has the keys take, was, now and reason, and replaces
# the text `was` with `now` in a block of commands.
differences: []

# The programs that no test runs, with the reason.
not_run:
  '\btox\b': It runs the release's own tests.
  '^keys.md[^\n]*\nInternal error': It is a message.
  '^monitoring.md#API server health checks': It is output. Today's has the same lines, among those of further checks.
  '\n# actors/sites.py': It is an excerpt from examples/sites.py, which runs.
  '^README.md#Kill actors[^\n]*\ndef ': It is an excerpt from examples/control_plane/fault_tests.py, which runs.
  '^storage.md#Backup and moving': It needs three machines, and has no command of Kubus.
  '^quick-start.md#Install Kubus': It installs with the distribution's Python. Today's form names python3.14.
  '^ci.md#(Keep images|Replace helm)': Today's form, which runs, differs only in the releases of GitHub's actions.
  '^examples/go/kubustest/go.mod': Today's file differs only in the release of Go.
  '^ci.md#Dev containers': It downloads an image.
  '^develop.md#Build\nFROM': Today's form, which runs, differs only in a further command of its RUN, for Tilt.
  '#Use Tilt': It is for Tilt. The tests of today's page use the same flags of `kubus image`.
  '\nkind: NetworkChaos': It is no object of the API. Today's tests pass it to `kubus chaos`.
  'backup-operator/go\.(mod|sum)': It compiles for minutes. The unit go-operator builds the example with it.
  '^gateway-api.md': It downloads Traefik and the definitions of Gateway API.
  '^course.md[^\n]*\n# (binding|slice).yaml': It is valid only at its step of the course, which today's tests follow.
  '^(chaos.md#Find lost writes|examples/chaos/redis_sentinel.py)\n.*ReadOnlyError': >-
    It needs an image with Redis. Today's form differs only in that it waives fresh reads.
  '^examples/control_plane/pytest.ini': Today's example differs only in that it requests simulated nodes.
