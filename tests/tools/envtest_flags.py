"""The table of flags in the site's envtest guide."""

from kubus.envtest.flags import FLAGS
from tests.tools import site_tables


def table() -> str:
    rows = [
        (f"`{program}`", f"`--{name}`", description.replace("|", r"\|"))
        for program, flags in FLAGS.items()
        for name, (_, description) in flags.items()
    ]
    return site_tables.table(("Program", "Flag", "Description"), rows)
