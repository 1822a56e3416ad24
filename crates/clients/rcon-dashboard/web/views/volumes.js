// The volumes of all nodes, or of one.

import { useStream } from "../api.js";
import { cell, empty, gaps, nodeName, section, status, table, usePaged } from "../components.js";
import { bytes, count, UNKNOWN } from "../format.js";
import { matches, serviceOfSlot } from "../model.js";
import { volumeState } from "../states.js";
import { useState } from "../vendor/hooks.js";
import { h } from "../vendor/preact.js";

const HEADINGS = ["Volume", "Node", "State", "Used by|wide", "Driver|wide", "Size|number"];

/** @param {Volume} volume @param {Index} cluster */
function row(volume, cluster) {
  const { name, anonymous, slots, containers, standby } = volume;
  const nodes = cluster.nodes.filter((node) => node.name === volume.node);
  const owners = slots.map((slot) => (serviceOfSlot(slot, cluster) ? slot : `formerly ${slot}`));
  // The containers of tasks are named SERVICE.SLOT.TASK.
  const users = [...owners, ...containers.filter((container) => !slots.some((slot) => container.startsWith(`${slot}.`)))];
  const pointMs = standby?.recoveryPointMs;
  const recoveryPoint = pointMs != null && h("div", { class: "muted" }, `Recovery point: ${new Date(pointMs).toLocaleString()}`);
  const arming = standby?.failover === "auto" ? (standby.armed ? ", armed" : ", not armed") : "";
  const failover = standby && h("div", { class: "muted" }, `Failover: ${standby.failover}${arming}`);
  return h(
    "tr",
    null,
    cell("strong name", anonymous ? [name.slice(0, 12), h("small", null, "anonymous")] : name),
    cell("", nodes.length === 1 ? nodeName(nodes[0]) : volume.node),
    cell("", status(volumeState(volume, cluster)), recoveryPoint, failover),
    cell("name wide", users.join(", ")),
    cell("wide", volume.driver || UNKNOWN),
    cell("number", bytes(volume.sizeBytes)),
  );
}

/** @param {ViewProps & { listed: Volumes | null }} props */
export function VolumeList({ cluster, query, listed }) {
  const { volumes = [], omitted = 0, warnings = [] } = listed ?? {};
  const found = volumes.filter((volume) =>
    matches(query, [volume.name, volume.node, volumeState(volume, cluster).word, ...volume.slots, ...volume.containers]),
  );
  const [shown, more] = usePaged(found, 50);
  const none =
    volumes.length > 0 ? "No volume matches the search." : !listed ? "Asking the nodes…" : warnings.length === 0 && "There are no volumes.";
  return section(
    "Volumes",
    found.length > 0 && h("span", { class: "muted" }, count(found.length, "volume")),
    gaps(omitted > 0 ? [`The list leaves out ${count(omitted, "volume")}.`, ...warnings] : warnings),
    found.length > 0
      ? table(
          HEADINGS,
          shown.map((volume) => row(volume, cluster)),
          more,
        )
      : none && empty(none),
  );
}

/** @param {ViewProps} props */
export function VolumesView(props) {
  const [listed, setListed] = useState(/** @type {Volumes | null} */ (null));
  useStream("/api/storage", { volumes: setListed });
  return h(VolumeList, { ...props, listed });
}
