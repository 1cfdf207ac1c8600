"""Decides how to record the nodes that have the data of a hostPath or local volume that Kubus did not provision."""

from kubus.actors.controller_manager.control_loop.actions import Action
from kubus.actors.controller_manager.volumes.local_volumes.state import VolumeState, has_real_kubelet
from kubus.api.config import ClusterConfig
from kubus.api.objects import static_volumes as static
from kubus.api.objects.local_volumes import ACCEPT_DATA_LOSS
from kubus.api.objects.volume_matching import BOUND, phase_of
from kubus.node.standard_paths import is_private_path

MULTI_NODE_ACCESS_MODES = frozenset({"ReadOnlyMany", "ReadWriteMany"})


def record_written_nodes(state: VolumeState, config: ClusterConfig) -> list[Action]:
    volume = state.volume
    if phase_of(volume) != BOUND:  # its next claim has written nothing
        return state.annotate(dict.fromkeys((static.WRITTEN_ON, static.PINNED, static.LOST_UNTIL), ""))
    if state.is_data_loss_accepted:
        starts = (start for pod in state.pods for start in static.writer_starts(pod, volume))
        last_start = max(starts, default=static.UNKNOWN_START)
        forgotten = {static.WRITTEN_ON: "", static.PINNED: "", static.LOST_UNTIL: last_start}
        path = static.recorded_path(volume)
        message = f'The next Pod of volume "{state.name}" gets whatever its node has in {path}.'
        done = [state.annotate_claim({ACCEPT_DATA_LOSS: None}), state.event("Warning", "DataLossAccepted", message)]
        return state.annotate(forgotten) or done
    writers = {pod["spec"].get("nodeName", "") for pod in state.pods if static.has_written(pod, volume)}
    nodes = {name for name in writers if name not in state.nodes or has_real_kubelet(state.nodes[name])}
    wanted = {static.WRITTEN_ON: ",".join(sorted(nodes.union(static.written_on(volume))))}
    has_one_copy = MULTI_NODE_ACCESS_MODES.isdisjoint(volume["spec"].get("accessModes") or ())
    path = static.data_path(volume)
    if wanted[static.WRITTEN_ON] and has_one_copy and path and is_private_path(path, config):
        wanted[static.PINNED] = "true"  # it stays if the config changes, because the data does not move
    return state.annotate(wanted)
