"""The operators in planted/, and the symptoms of their bugs."""

from pathlib import Path

PLANTED = Path(__file__).with_name("planted")
ACTORS = {"config_rollout", "duplicate_backup", "failed_cleanup"}

# The difference that each bug causes. Several faults can provoke the same bug.
SYMPTOMS = {
    "generated_secret": r"secrets default/password-\S+ 2 objects, expected 1",
    "two_certificates": r"secrets default/tls-internal:? is missing",
    "config_rollout": r'deployments.apps default/server.*annotations.cache:? is "small"|default/server:? is missing',
    "recreated_database": r"persistentvolumeclaims default/data:? (is missing|was deleted and created again)",
    "stale_scale_down": r"persistentvolumeclaims default/data-0.*(annotations.content|was deleted and created again)",
    "duplicate_backup": r"jobs.batch default/backup-\S+ \d+ objects, expected 1",
    "terminating_pod": r"persistentvolumeclaims default/member-0:? exists, but should not",
    "skipped_scale_step": r"configmaps default/member-0:? exists, but should not",
    "lost_password": r"the passwords differ|secrets default/\w+.*data.password:? should equal",
    "ignored_conflict": r"configmaps default/directory.*data.db:? is not set",
    "throttled_create": r"services default/endpoint:? is missing",
    "failed_cleanup": r"configmaps kube-public/announcement:? exists, but should not",
}
