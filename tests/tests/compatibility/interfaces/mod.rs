//! Each interface of the current build is described as a list of facts, which must contain the list of every release.

mod command_line;
mod docker_api;
mod exit_codes;
mod facts;
mod json;
mod level_6;
mod metrics;
mod protobuf;
mod recording;
mod routes;
mod sample_cluster;
mod settings;

use rcon_tests::{Cluster, machine_can};

use recording::{check, check_except, check_since_level_6, check_since_services, proto_directory};

#[test]
fn released_verbs_and_flags_are_accepted() {
    check("command-line", &command_line::observe());
}

#[test]
fn released_settings_are_accepted_with_their_types() {
    if machine_can() {
        check("settings", &settings::observe());
    }
}

#[test]
fn released_protobuf_definitions_are_unchanged() {
    check("protobuf", &protobuf::describe(&protobuf::compile(&proto_directory())));
}

#[test]
fn released_grpc_routes_are_served() {
    if machine_can() {
        check("grpc-routes", &routes::observe(&Cluster::hosts(1), &protobuf::compile(&proto_directory())));
    }
}

#[test]
fn released_exit_codes_are_unchanged() {
    if machine_can() {
        check("exit-codes", &exit_codes::observe(&Cluster::hosts(1)));
    }
}

#[test]
fn released_json_fields_metrics_and_docker_routes_keep_their_names_and_types() {
    if !machine_can() {
        return;
    }
    let cluster = sample_cluster::start();
    check("json", &json::observe(&cluster));
    let unavailable: &[&str] = if sample_cluster::has_userspace_tunnel(&cluster) { &[] } else { &metrics::OF_USERSPACE_TUNNEL };
    check_except("metrics", &metrics::observe(&cluster), unavailable);
    // Last, because its requests change the cluster.
    check_since_services("docker-api", &docker_api::observe(&cluster));
}

#[test]
fn released_json_fields_metrics_and_docker_routes_of_feature_level_6_keep_their_names_and_types() {
    if !machine_can() {
        return;
    }
    let cluster = level_6::start();
    check_since_level_6("metrics-level-6", &level_6::observe_metrics(&cluster));
    check_since_level_6("json-level-6", &level_6::observe_json(&cluster));
    check_since_level_6("docker-api-level-6", &level_6::observe_docker_api(&cluster));
}
