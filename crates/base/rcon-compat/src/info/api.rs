//! `/info` and `/version` of the Docker Engine API. A parameter `minor` is the N of the API version 1.N.

use rcon_proto::v1;
use rcon_types::architecture::oci_name;
use serde_json::{Value, json};

use super::object;

/// The Docker release that introduced the API version that rcon serves. Tools compare it with Docker's release numbers to decide what
/// they may use; they ignore a suffix after `+`, which distributions add too.
const ENGINE_VERSION: &str = "28.2.0+rcon";

/// The document of `GET /version`, for a daemon that serves the API versions `oldest` to `newest`.
#[must_use]
pub fn version(info: &v1::InfoResponse, oldest: &str, newest: &str) -> Value {
    let details = json!({
        "ApiVersion": newest,
        "MinAPIVersion": oldest,
        "Os": "linux",
        "Arch": oci_name(&info.architecture),
        "KernelVersion": info.kernel,
        "GitCommit": "",
        "GoVersion": "",
        "BuildTime": "",
    });
    let (mut document, mut engine) = (details.clone(), details);
    engine["Experimental"] = "false".into();
    document["Version"] = ENGINE_VERSION.into();
    document["Platform"] = json!({"Name": format!("rcon {}", info.version)});
    document["Components"] =
        json!([{"Name": "Engine", "Version": ENGINE_VERSION, "Details": engine}, {"Name": "rcon", "Version": info.version, "Details": {}}]);
    document
}

/// The document of `GET /info`. `swarm` is its field of that name.
#[must_use]
pub fn document(info: &v1::InfoResponse, daemon_id: &str, swarm: Value, minor: u32) -> Value {
    let mut document = object(info, &v1::GetClusterResponse::default());
    document["ID"] = daemon_id.into();
    document["ServerVersion"] = ENGINE_VERSION.into();
    document["Swarm"] = swarm;
    document["DriverStatus"] = json!([]);
    let cdi = info.details.as_ref().and_then(|details| details.cdi.as_ref());
    document["CDISpecDirs"] = json!(cdi.map_or(&[][..], |cdi| &cdi.spec_dirs));
    if let Some(fields) = document.as_object_mut().filter(|_| minor < 50) {
        fields.remove("DiscoveredDevices");
    }
    // In a hybrid hierarchy the controllers are those of version 1.
    document["CgroupVersion"] = if info.cgroup_version == "2" { "2" } else { "1" }.into();
    document["Warnings"] = info.warnings.iter().map(|warning| format!("WARNING: {warning}")).collect();
    let registries = &mut document["RegistryConfig"];
    registries["IndexConfigs"]["docker.io"] =
        json!({"Name": "docker.io", "Mirrors": registries["Mirrors"], "Secure": true, "Official": true});
    if minor < 47 {
        registries["AllowNondistributableArtifactsCIDRs"] = json!([]);
        registries["AllowNondistributableArtifactsHostnames"] = json!([]);
    }
    if minor < 42 {
        document["KernelMemory"] = false.into();
        document["KernelMemoryTCP"] = false.into();
    }
    if minor < 49 {
        for commit in ["ContainerdCommit", "RuncCommit", "InitCommit"] {
            document[commit]["Expected"] = "".into();
        }
    } else {
        document["FirewallBackend"] = json!({"Driver": "nftables"});
    }
    if let Some(fields) = document.as_object_mut() {
        fields.retain(|field, _| !matches!(field.as_str(), "DataDir" | "Pid") && (minor < 50 || !field.starts_with("BridgeNf")));
    }
    document
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_version_is_comparable_with_dockers_and_names_rcon() {
        let document = version(&v1::InfoResponse { version: "0.1.0".into(), ..Default::default() }, "1.24", "1.50");
        assert_eq!((&document["Version"], &document["Platform"]["Name"]), (&json!("28.2.0+rcon"), &json!("rcon 0.1.0")));
        assert_eq!(document["Components"][0]["Details"]["ApiVersion"], document["ApiVersion"]);
    }

    #[test]
    fn deprecated_fields_of_info_follow_the_version() {
        let info = v1::InfoResponse { cgroup_version: "hybrid".into(), details: Some(Default::default()), ..Default::default() };
        for (pointer, last) in [("/KernelMemory", 41), ("/RuncCommit/Expected", 48), ("/BridgeNfIptables", 49)] {
            let has = |minor| document(&info, "id", Value::Null, minor).pointer(pointer).is_some();
            assert!(has(last) && !has(last + 1), "{pointer}");
        }
        assert_eq!(document(&info, "id", Value::Null, 50)["CgroupVersion"], "1");
    }
}
