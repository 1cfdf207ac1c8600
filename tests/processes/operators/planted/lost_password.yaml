setup:
  - apply: crd.yaml
steps:
  - apply: {apiVersion: example.com/v1, kind: Database, metadata: {name: db}}
checks:
  - run: |
      set -- $(kubectl get secret server client -o 'jsonpath={.items[*].data.password}')
      test $# = 2 && test "$1" = "$2" || { echo "the passwords differ"; exit 1; }
