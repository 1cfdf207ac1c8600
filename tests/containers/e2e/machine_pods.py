"""The Pods that the tests run on clusters of several machines."""

PODS = """
apiVersion: v1
kind: Pod
metadata: {{name: on-{node}, labels: {{app: web, node: {node}}}}}
spec:
  nodeName: {node}
  terminationGracePeriodSeconds: 0
  containers:
    - name: c
      image: kubus.local/toolbox
      command: [sh, -c, "mkdir -p /www && echo {node} > /www/index.html && httpd -f -p 8080 -h /www"]
---
apiVersion: v1
kind: Service
metadata: {{name: at-{node}}}
spec:
  type: NodePort
  ipFamilyPolicy: PreferDualStack
  selector: {{node: {node}}}
  ports: [{{port: 80, targetPort: 8080}}]
---
"""
