apiVersion: example.com/v1alpha1
kind: CronJob
metadata: {name: hello}
spec:
  schedule: "@every 2s"
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      template:
        metadata:
          annotations: {simulated.kubus.dev/run-seconds: "1"}
        spec:
          restartPolicy: Never
          containers:
            - {name: hello, image: "kubus.local/toolbox:latest", command: [sleep, "1"]}
