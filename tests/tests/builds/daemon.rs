//! The daemon's side of builds: the cache, secrets, networks, limits, and what an interrupted build leaves.

use std::{fs, path::PathBuf, process::Stdio};

use anyhow::ensure;
use rcon_tests::{Cluster, Docker, IMAGE, eventually};
use serde_json::Value;

const SECRET: &str = "correct-horse-battery";

/// A context directory, and the host h1 with the base image.
struct Site {
    cluster: Cluster,
    context: PathBuf,
    /// The daemon's data directory.
    data: String,
}

impl Site {
    fn new(cluster: Cluster) -> Self {
        cluster.import_image("h1");
        let context = cluster.lab.directory().join("context");
        fs::create_dir(&context).unwrap();
        fs::write(cluster.lab.directory().join("secret"), SECRET).unwrap();
        let data = cluster.rconctl("h1").run(&["info", "--format", "{{.DockerRootDir}}"]).unwrap();
        Self { cluster, context, data }
    }

    fn write(&self, name: &str, text: &str) {
        fs::write(self.context.join(name), text).unwrap();
    }

    /// Writes the Dockerfile: these steps on the base image.
    fn steps(&self, steps: &str) {
        self.write("Dockerfile", &format!("FROM {IMAGE}\n{steps}\n"));
    }

    /// Runs a script in the context, with the data directory in `$DATA`.
    fn sh(&self, script: &str) -> anyhow::Result<String> {
        Docker::rcon(&self.cluster.lab, "h1").sh(&format!("cd {}; DATA={}\n{script}", self.context.display(), self.data))
    }

    /// Builds `app`, and returns its id and digest.
    fn build(&self, flags: &str) -> String {
        self.sh(&format!(
            "rconctl build -t app {flags} . >&2\nrconctl image inspect --format '{{{{.Id}}}}' app\nrconctl save app | tar -xO index.json"
        ))
        .unwrap()
    }

    /// The output of a build that must fail.
    fn fail(&self, flags: &str) -> String {
        self.sh(&format!("if rconctl build -t failed {flags} . 2>&1; then exit 1; fi")).unwrap()
    }

    /// Everything of a build that is neither an image nor cached.
    fn remains(&self) -> anyhow::Result<String> {
        self.sh(r#"
            ls -A $DATA/build/work
            ls /run/rcond/netns | grep -E '^[0-9a-f]{64}$' || true
            grep -hE '^(rcon-shim|sleep)' /proc/[0-9]*/comm 2>/dev/null || true
            grep -h $DATA/build /proc/[0-9]*/mountinfo 2>/dev/null || true
            rconctl images --quiet failed"#)
    }

    fn assert_no_secret(&self) {
        let found = self.sh(&format!(
            "grep -rlsF -f ../secret $DATA /run/rcond /proc/[0-9]*/cmdline /proc/[0-9]*/environ {} || true",
            self.cluster.lab.daemon_log("h1").display()
        ));
        assert_eq!(found.unwrap(), "");
    }

    fn cache(&self) -> anyhow::Result<Vec<Value>> {
        let usage = Docker::rcon(&self.cluster.lab, "h1").get("/system/df?type=build-cache")?;
        Ok(usage["BuildCache"].as_array().cloned().unwrap_or_default())
    }
}

#[test]
fn a_rebuild_changes_exactly_when_its_inputs_do() {
    let Some(host) = super::host(&[]) else { return };
    let site = Site::new(Cluster::hosts_with(vec![host]));
    site.steps(
        "HEALTHCHECK CMD true\nARG V=1\nENV VERSION=$V\n\
         RUN --mount=type=secret,id=token --mount=type=bind,source=mounted,target=/m cat /m > /seen && wc -c < /run/secrets/token >> /seen\n\
         COPY page /page",
    );
    site.write("mounted", "a\n");
    site.write("page", "first\n");
    let flags = "--secret id=token,src=../secret --label 'auth=$V'";
    let shown = || site.sh("rconctl run --rm --network none app sh -c 'echo $VERSION $(cat /seen /page)'").unwrap();
    let first = site.build(flags);
    assert_eq!(shown(), format!("1 a {} first", SECRET.len()));
    assert_eq!(site.build(flags), first);

    // Only the new layer, the configuration and the manifest are added to the store.
    let blobs = || site.sh("ls $DATA/content/sha256 | wc -l").unwrap().parse::<usize>().unwrap();
    let before = blobs();
    site.write("page", "second\n");
    assert_ne!(site.build(flags), first);
    assert_eq!(blobs(), before + 3);

    // A mounted file, and an argument that only `ENV` uses.
    site.write("mounted", "b\n");
    site.build(flags);
    assert_eq!(shown(), format!("1 b {} second", SECRET.len()));
    site.build(&format!("{flags} --build-arg V=2"));
    assert_eq!(shown(), format!("2 b {} second", SECRET.len()));
    let history = site.sh("rconctl history --no-trunc app").unwrap();
    assert!(history.contains("ENV VERSION=2") && !history.contains("rcon"), "{history}");

    site.write("Dockerfile", "FROM app\nUSER 1");
    site.build("");
    let config = &site.cluster.rconctl("h1").object(&["image", "inspect", "app"]).unwrap()["Config"];
    assert!(config["Healthcheck"]["Test"][1] == "true" && config["Labels"]["auth"] == "$V" && config["User"] == "1", "{config}");

    // A variable in a destination directory, and the owner of one.
    for (version, owner) in [(1, 1), (2, 1), (2, 2)] {
        site.steps(&format!("ARG V\nCOPY page /in/$V/\nCOPY --chown={owner} page /owned/"));
        site.build(&format!("--build-arg V={version}"));
        let found = site.sh("rconctl run --rm --network none app sh -c 'echo /in/*/* $(ls -dn /owned)'").unwrap();
        let words: Vec<&str> = found.split(' ').collect();
        assert_eq!(format!("{} {}", words[0], words[3]), format!("/in/{version}/page {owner}"));
    }

    // A mount without a type, whose source is a link.
    site.sh("ln -s mounted link").unwrap();
    site.steps("RUN --mount=source=link,target=/m cp /m /seen");
    for text in ["c", "d"] {
        site.write("mounted", text);
        site.build("");
        assert_eq!(site.sh("rconctl run --rm --network none app cat /seen").unwrap(), text);
    }

    // An image without layers, whose first step is cached for another platform.
    site.write("Dockerfile", "FROM scratch\nLABEL a=b\nARG TARGETARCH\nENV A=$TARGETARCH");
    for flags in ["--platform linux/s390x", ""] {
        site.sh(&format!("rconctl build -t empty {flags} .")).unwrap();
        let image = site.cluster.rconctl("h1").object(&["image", "inspect", "empty"]).unwrap();
        let architecture = image["Architecture"].as_str().unwrap();
        assert_eq!(architecture == "s390x", !flags.is_empty());
        assert!(image["Config"]["Env"].as_array().unwrap().contains(&format!("A={architecture}").into()), "{image}");
    }

    site.steps("RUN printf 'half a line'; exit 3");
    let failure = site.fail("");
    assert!(failure.contains(&format!("STEP 1/2: FROM {IMAGE}\n")), "{failure}");
    assert!(failure.contains("failed at step 2/2, `RUN printf 'half a line'; exit 3`") && failure.contains("exit status 3"), "{failure}");
    site.assert_no_secret();
    assert_eq!(site.remains().unwrap(), "");
}

#[test]
fn a_build_whose_client_or_daemon_is_killed_leaves_only_its_cache() {
    let Some(host) = super::host(&[]) else { return };
    let site = Site::new(Cluster::hosts_with(vec![host]));
    let lab = &site.cluster.lab;
    site.write("page", "cached");
    site.steps("COPY page /\nRUN --mount=type=secret,id=token printf 'is %s' running; sleep 1000");
    for victim in ["rconctl", "rcond"] {
        let log = lab.directory().join(format!("output-{victim}"));
        let mut command = lab.command("h1", "rconctl").unwrap();
        command.args(["build", "-t", "failed", "--secret", &format!("id=token,src={}", lab.directory().join("secret").display())]);
        let mut client = command.arg(&site.context).stdout(Stdio::null()).stderr(fs::File::create(&log).unwrap()).spawn().unwrap();
        let output = eventually("the step's unfinished line arrives", || {
            let output = fs::read_to_string(&log)?;
            ensure!(output.ends_with("is running"), "{output}");
            Ok(output)
        });
        assert_eq!(output.contains("Using cache"), victim == "rcond", "{output}");
        site.assert_no_secret();
        let cgroup = site.sh("echo build-$(ls $DATA/build/work)").unwrap();
        let cgroups = || site.sh(&format!("find /sys/fs/cgroup -name {cgroup} 2>/dev/null || true"));
        assert_ne!(cgroups().unwrap(), "");
        if victim == "rconctl" {
            // Another build runs beside it, and a prune takes nothing from it.
            site.sh(&format!("printf 'FROM {IMAGE}\nRUN true' | rconctl build -f - .")).unwrap();
            let refusal = site.cluster.rconctl("h1").fail(&["builder", "prune", "--force"]).unwrap();
            assert!(refusal.contains("a build is running"), "{refusal}");
            let pruned = site.sh("rconctl system prune --force 2>&1").unwrap();
            assert!(pruned.contains("kept the build cache"), "{pruned}");
            lab.kill("h1", Some("rconctl")).unwrap();
        } else {
            lab.kill("h1", None).unwrap();
            eventually("the build ends without its daemon", || site.sh("! grep -sE '^(sleep|rcon-shim)' /proc/[0-9]*/comm | grep ."));
            lab.start("h1").unwrap();
        }
        assert!(!client.wait().unwrap().success());
        eventually("nothing is left", || {
            let remains = site.remains()? + &cgroups()?;
            ensure!(remains.is_empty(), "{remains}");
            Ok(())
        });
        assert!(site.cache().unwrap().iter().any(|record| record["Description"].as_str().unwrap().starts_with("COPY")));
    }
}

#[test]
fn builds_keep_to_their_limits_and_reach_their_network() {
    let Some(host) = super::host(&["--build-context-limit=8m", "--build-cache-limit=10m"]) else { return };
    let site = Site::new(Cluster::hosts_with(vec![host]));
    // The large layer stays out of the image, whose steps do not count towards the limit.
    site.write("Dockerfile", &format!("FROM {IMAGE} AS large\nCOPY data /data\nFROM {IMAGE}\nRUN --mount=from=large,target=/m true"));
    site.sh("head -c 9M /dev/zero > data").unwrap();
    let refusal = site.fail("");
    assert!(refusal.contains("larger than the limit of 8MiB") && refusal.contains("build_context_limit"), "{refusal}");

    // The second layer does not fit beside the first, nor does the context.
    for filler in ['a', 'b'] {
        site.write("data", &filler.to_string().repeat(6 << 20));
        site.build("");
    }
    eventually("the older layer is pruned", || {
        let sizes: Vec<u64> =
            site.cache()?.iter().filter(|record| record["Shared"] == false).filter_map(|record| record["Size"].as_u64()).collect();
        ensure!(sizes == [6 << 20], "{sizes:?}");
        Ok(())
    });
    assert!(site.sh("rconctl build . 2>&1").unwrap().contains("Using cache"));
    assert!(site.sh("rconctl system df").unwrap().contains("Build Cache"));
    assert!(site.sh("rconctl system prune --force").unwrap().contains("Deleted build cache"));
    assert_eq!(site.sh("find $DATA/build -mindepth 2").unwrap(), "");

    site.sh(&format!("rm data; rconctl network create back; rconctl run -d --name db --network back {IMAGE} sleep 1000")).unwrap();
    site.steps("RUN ping -c 1 db && grep '192.0.2.7.*mirror' /etc/hosts");
    site.build("--network back --add-host mirror:192.0.2.7");
    assert!(site.fail("--network absent").contains("no network `absent`"));
    site.sh("rconctl rm --force db; rconctl network rm back").unwrap();
    eventually("nothing is left", || site.remains().and_then(|remains| if remains.is_empty() { Ok(()) } else { anyhow::bail!(remains) }));
}
