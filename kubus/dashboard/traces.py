"""Reads traces for the view *Traces*, and turns tracing on and off."""

from pathlib import Path

from kubus.bus import BusError
from kubus.cluster.client.connection import NotRunning, SyncConnection
from kubus.dashboard.rows import diagnosis_row
from kubus.dashboard.sequence import change_row, sequence_diagram
from kubus.runtime.objects import Object
from kubus.tracing.model import NoTraceError
from kubus.tracing.reader import is_tracing, read_trace, recent_changes, set_tracing

MAX_CHANGES = 30  # the latest changes that the view lists


def read_traces_view(data_dir: Path, target: str, namespace: str, enable: bool | None) -> Object:
    """Return the recent changes and the trace of `target`, or of the latest change if `target` is empty. It blocks.

    Unless `enable` is None, tracing is first turned on or off. A failure is reported in the field `error`.
    """
    view: Object = {}
    try:
        with SyncConnection(data_dir) as cluster:
            if enable is not None and (failed := set_tracing(cluster, enable)):
                view["fault"] = f"Tracing is unchanged in {', '.join(failed)}."
            view["is_tracing"] = is_tracing(cluster)
            changes = recent_changes(cluster, MAX_CHANGES) if view["is_tracing"] else []
            view["changes"] = [change_row(change) for change in reversed(changes)]
            if target or changes:
                view["trace"] = sequence_diagram(read_trace(cluster, target or changes[-1].root.id, namespace))
    except NoTraceError as error:
        view |= {"error": str(error), "diagnosis": error.diagnosis and diagnosis_row(error.diagnosis)}
    except BusError as error:
        view["error"] = error.message
    except (NotRunning, ValueError) as error:
        view["error"] = str(error)
    return view
