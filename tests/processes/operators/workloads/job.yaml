steps:
  - apply:
      apiVersion: batch/v1
      kind: Job
      metadata: {name: report}
      spec:
        suspend: true
        template:
          spec:
            restartPolicy: Never
            containers: [{name: main, image: "report:1"}]
  - patch: {resource: jobs.batch, name: report, merge: {spec: {suspend: false}}}
  - delete: {resource: jobs.batch, name: report}
