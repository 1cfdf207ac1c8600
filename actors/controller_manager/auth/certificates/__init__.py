"""Controllers that approve, sign and clean up CertificateSigningRequests (CSRs).

`signers` has the validation rules of each signer. `approver`, `signer_controller` and `cleaner` correspond to
csrapproving, csrsigning and csrcleaner in Kubernetes.
"""
