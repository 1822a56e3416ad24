// One node: its problems, load and disk usage, its tasks, its standalone containers and its volumes.

import { useStream } from "../api.js";
import { empty, facts, figure, gaps, Problems } from "../components.js";
import { ago, bytes, count, pairs, percent, UNKNOWN } from "../format.js";
import { sum } from "../model.js";
import { Tasks } from "../service/tasks.js";
import { useState } from "../vendor/hooks.js";
import { Fragment, h } from "../vendor/preact.js";
import { Containers } from "./containers.js";
import { badges } from "./nodes.js";
import { VolumeList } from "./volumes.js";

/** @param {ClusterNode} node @param {Usage} usage @param {Disk | null} disk @param {Volumes | null} listed */
function figures(node, usage, disk, listed) {
  const load = usage.nodes[node.id];
  const measured = disk?.error === "" ? disk : null;
  const sizes = listed?.volumes.filter((volume) => !volume.standby).map((volume) => volume.sizeBytes) ?? [];
  const isComplete = measured && listed?.omitted === 0 && !sizes.includes(null);
  const volumeBytes = isComplete ? bytes(sum(sizes) ?? 0) : UNKNOWN;
  const parts = measured && `Images ${bytes(measured.imageBytes)} · containers ${bytes(measured.containerBytes)}`;
  return h(
    "dl",
    { class: "figures" },
    figure("CPU", "plain", percent(load?.cpu), `Of ${count(node.cpus, "CPU")}`),
    figure("Memory", "plain", percent(load?.memory), `Of ${bytes(node.memoryBytes)}`),
    figure("Images and containers", "plain", bytes(sum([measured?.imageBytes, measured?.containerBytes])), parts || "Unknown"),
    figure("Volumes", "plain", volumeBytes, isComplete ? count(sizes.length, "volume") : "Unknown"),
  );
}

/** @param {ViewProps & { node: ClusterNode }} props */
function Details(props) {
  const { node, cluster, usage, problems } = props;
  const [listed, setListed] = useState(/** @type {Volumes | null} */ (null));
  const [disk, setDisk] = useState(/** @type {Disk | null} */ (null));
  useStream(`/api/storage/${node.id}`, { volumes: setListed, disk: setDisk });
  const own = problems.filter((problem) => problem.nodes.includes(node.id));
  const load = usage.nodes[node.id];
  const loadError = load?.error;
  const errors = [loadError && `The load is unknown: ${loadError}`, disk?.error && `The disk usage is unknown: ${disk.error}`];
  return h(
    Fragment,
    null,
    h(
      "header",
      { class: "service-header" },
      h("h1", null, node.name),
      badges(node, cluster, true),
      facts([
        ["ID", node.id],
        ["Address", node.address],
        ["Version", node.version],
        ["Disk", load?.disk != null && `${bytes(load.diskFreeBytes)} free, ${percent(load.disk)} used`],
        [node.down ? "Went down" : "Came up", node.sinceMs > 0 && !cluster.outdated && ago(node.sinceMs)],
        ["Labels", pairs(node.labels).join(", ")],
      ]),
    ),
    own.length > 0 && h(Problems, { problems: own }),
    !node.down && [figures(node, usage, disk, listed), gaps(errors.flatMap((error) => error || []))],
    h(Tasks, { ...props, tasks: cluster.tasks.filter((task) => task.node === node.id), onlyUnfinished: true }),
    h(Containers, { ...props, only: node }),
    h(VolumeList, { ...props, listed }),
  );
}

/** @param {ViewProps & { name: string }} props `name`: its id or its host name. */
export function NodeView(props) {
  const node = props.cluster.node.get(props.name) ?? props.cluster.nodes.find((known) => known.name === props.name);
  return node ? h(Details, { ...props, node, key: node.id }) : empty(`There is no node ${props.name}.`);
}
