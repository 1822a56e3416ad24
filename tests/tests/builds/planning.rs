//! What the planner decides, as a client sees it: the image's identity, triggers of base images, and refusals.

use std::fs;

use rcon_tests::{Cluster, Docker, IMAGE};

#[test]
fn an_image_follows_from_its_dockerfile_its_base_and_the_request() {
    let Some(host) = super::host(&[]) else { return };
    let cluster = Cluster::hosts_with(vec![host]);
    cluster.import_image("h1");
    sh(&cluster, "mkdir context; echo sent > context/file; echo value > secret").unwrap();
    a_cached_build_has_the_same_id(&cluster);
    a_trigger_brings_its_own_image(&cluster);
    a_step_runs_again_when_its_secret_is_first_given(&cluster);
    a_refusal_comes_before_the_first_step(&cluster);
}

fn sh(cluster: &Cluster, script: &str) -> anyhow::Result<String> {
    Docker::rcon(&cluster.lab, "h1").sh(&format!("cd {}\n{script}", cluster.lab.directory().display()))
}

fn build(cluster: &Cluster, flags: &str, dockerfile: &str) -> anyhow::Result<String> {
    fs::write(cluster.lab.directory().join("context/Dockerfile"), dockerfile.replace("BASE", IMAGE))?;
    sh(cluster, &format!("rconctl build --network none {flags} context 2>&1"))
}

fn result(cluster: &Cluster) -> String {
    sh(cluster, "rconctl run --rm --network none app cat /result").unwrap().trim().to_owned()
}

fn a_cached_build_has_the_same_id(cluster: &Cluster) {
    let stages = "FROM BASE AS a\nARG A\nRUN head -c 16 /dev/urandom > /random\nFROM BASE\nWORKDIR /w\nCOPY --from=a /random .\nCOPY file .\nRUN true";
    for dockerfile in ["FROM scratch", "FROM BASE", stages] {
        let id = |value: u8| build(cluster, &format!("-q --build-arg A={value}"), &format!("{dockerfile}\nARG A\nLABEL a=$A")).unwrap();
        let first = id(1);
        assert_ne!(id(2), first, "{dockerfile}");
        sh(cluster, "touch -d 2001-01-01 context/file").unwrap();
        assert_eq!(id(1), first, "{dockerfile}");
    }
}

fn a_trigger_brings_its_own_image(cluster: &Cluster) {
    build(cluster, "-t parent", "FROM BASE\nONBUILD ARG A\nONBUILD RUN --mount=from=tools,target=/t echo $A $(cat /t/version) > /result")
        .unwrap();
    for (argument, version) in [("a", 1), ("a", 2), ("b", 2)] {
        build(cluster, "-t tools", &format!("FROM scratch\nCOPY <<EOF /version\n{version}\nEOF\n")).unwrap();
        build(cluster, &format!("-t app --build-arg A={argument}"), "FROM parent").unwrap();
        assert_eq!(result(cluster), format!("{argument} {version}"));
    }
}

fn a_step_runs_again_when_its_secret_is_first_given(cluster: &Cluster) {
    for (flags, expected) in [("-t app", "0"), ("-t app --secret id=s,src=secret", "6")] {
        build(cluster, flags, "FROM BASE\nRUN --mount=type=secret,id=s cat /run/secrets/s | wc -c > /result").unwrap();
        assert_eq!(result(cluster), expected);
    }
}

fn a_refusal_comes_before_the_first_step(cluster: &Cluster) {
    let said = format!("{:#}", build(cluster, "", "FROM BASE\nRUN echo started\nEXPOSE http").unwrap_err());
    assert!(said.contains("line 3, `EXPOSE http`") && said.contains("invalid containerPort") && !said.contains("started"), "{said}");
    let said = format!("{:#}", build(cluster, "--platform linux/amd64,linux/arm64", "FROM BASE").unwrap_err());
    assert!(said.contains("docker buildx build --platform"), "{said}");
}
