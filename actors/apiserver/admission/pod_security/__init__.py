"""Pod Security admission, which applies the Pod Security Standards that a namespace's labels select.

`levels` parses the labels, and `baseline` and `restricted` define the checks. `plugin` applies them to Pods, workload
resources and namespace label changes. All modules except `plugin` are pure. Messages and versions follow upstream's
pod-security-admission.
"""
