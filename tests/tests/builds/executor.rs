//! The scheduling of stages, and how a failure reaches each client.

use std::{fs, path::PathBuf};

use rcon_tests::{Cluster, DOCKER_SOCKET, Docker, IMAGE};
use serde_json::{Value, json};

/// The host h1 with the base image, and a context directory.
struct Site(Cluster, PathBuf);

impl Site {
    fn new() -> Option<Self> {
        let cluster = Cluster::hosts_with(vec![super::host(&[])?]);
        cluster.import_image("h1");
        let context = cluster.lab.directory().join("context");
        fs::create_dir(&context).unwrap();
        Some(Self(cluster, context))
    }

    /// Runs a script in a context with this Dockerfile, in which `BASE` is the base image.
    fn sh(&self, dockerfile: &str, script: &str) -> String {
        fs::write(self.1.join("Dockerfile"), dockerfile.replace("BASE", IMAGE)).unwrap();
        Docker::rcon(&self.0.lab, "h1").sh(&format!("cd {}\n{script}", self.1.display())).unwrap()
    }

    /// The output of a build that must end with `status`.
    fn build(&self, dockerfile: &str, status: u8) -> String {
        let output = self.sh(dockerfile, "s=0; timeout 60 rconctl build --network none . 2>&1 || s=$?; echo status $s");
        assert!(output.ends_with(&format!("status {status}")), "{output}");
        output
    }

    /// The lines of the answer to `POST /build`, and its status.
    fn post(&self, dockerfile: &str, query: &str) -> (Vec<Value>, Value) {
        let url = format!("http://localhost/build?networkmode=none&{query}");
        let script = format!("tar -c . | curl -sS -w '%{{http_code}}' --unix-socket {DOCKER_SOCKET} --data-binary @- '{url}'");
        let answer = self.sh(dockerfile, &script);
        let mut lines: Vec<Value> = serde_json::Deserializer::from_str(&answer).into_iter().map(Result::unwrap).collect();
        let status = lines.pop().unwrap();
        (lines, status)
    }
}

#[test]
fn stages_run_side_by_side_and_the_first_failure_stops_the_others() {
    let Some(site) = Site::new() else { return };
    // A step that ends only if another one runs at the same time.
    let meet =
        |own: &str, other: &str| format!("RUN --mount=type=cache,target=/c touch /c/{own}; until [ -e /c/{other} ]; do sleep 0.05; done");
    let (first, second, common) = (meet("a", "b"), meet("b", "a"), "RUN echo once; cat /proc/sys/kernel/random/uuid >/id");
    let dockerfile = format!(
        "FROM BASE AS a\n{common}\n{first}\nFROM BASE AS unused\nRUN false\n\
         FROM BASE\n{common}\n{second}\nCOPY --from=a /id /other\nRUN cmp /id /other"
    );
    let output = site.build(&dockerfile, 0);
    assert_eq!(output.lines().filter(|line| *line == "once").count(), 1, "{output}");

    let (first, second) = (meet("c", "d"), meet("d", "c"));
    let output = site.build(&format!("FROM BASE AS a\n{first}; sleep 1000\nFROM BASE\n\n{second}; exit 3\nCOPY --from=a /bin /x"), 1);
    let failure = format!("failed at step 2/3, `{second}; exit 3` (Dockerfile:5)");
    assert!(output.contains(&failure) && output.contains("exit status 3") && !output.contains("cancelled"), "{output}");
    assert_eq!(site.sh("", "grep -hsx sleep /proc/[0-9]*/comm || true"), "");

    // More stages than slots, each of which waits for the one before.
    let chained: String = (0..12).map(|stage| format!("FROM scratch\nCOPY --from={stage} /{stage} /{}\n", stage + 1)).collect();
    site.build(&format!("FROM scratch\nCOPY Dockerfile /0\n{chained}"), 0);

    // A step that changes no file still invalidates the next one.
    for word in ["old", "new"] {
        let run = "RUN --mount=type=cache,target=/c";
        let output = site.build(&format!("FROM BASE\nRUN true\n{run} echo {word} >/c/word\n{run} cat /c/word"), 0);
        assert!(output.lines().any(|line| line == word), "{output}");
    }
}

#[test]
fn pull_takes_a_pinned_image_from_the_node() {
    let Some(site) = Site::new() else { return };
    let index =
        site.sh("FROM BASE\nLABEL a=b", "rconctl build -t 127.0.0.1:1/own . >&2; rconctl save 127.0.0.1:1/own | tar -xO index.json");
    let digest = serde_json::from_str::<Value>(&index).unwrap()["manifests"][0]["digest"].as_str().unwrap().to_owned();
    let script = "rconctl build --pull . >&2 && echo built || echo failed";
    assert_eq!(site.sh(&format!("FROM 127.0.0.1:1/own:latest@{digest}"), script), "built");
    assert_eq!(site.sh("FROM 127.0.0.1:1/own", script), "failed");
}

/// The expected answers are those of Docker Engine 28.5.
#[test]
fn post_build_fails_with_dockers_codes_and_wording() {
    let Some(site) = Site::new() else { return };
    for (dockerfile, query, status, message) in [
        ("FROM BASE\nFOO x", "", 400, "dockerfile parse error on line 2: unknown instruction: FOO"),
        ("", "", 400, "the Dockerfile (Dockerfile) cannot be empty"),
        ("FROM BASE", "target=x", 400, "target stage \"x\" could not be found"),
        ("FROM BASE", "dockerfile=no", 500, "Cannot locate specified Dockerfile: no"),
        ("FROM BASE", "t=A:B:c", 500, "invalid reference format"),
    ] {
        let answer = site.post(dockerfile, query);
        assert!(answer.1 == status && answer.0[0]["message"].as_str().unwrap().starts_with(message), "{answer:?}");
    }
    for (instruction, message) in [
        ("add no /", "ADD failed: file not found in build context or excluded by .dockerignore: stat no: file does not exist"),
        ("COPY --from=BASE /no /", "COPY failed: stat no: file does not exist"),
        ("ENV A=${B:?x}", "failed to process \"${B:?x}\": B: x"),
        ("FROM $A", "base name ($A) should not be blank"),
    ] {
        let (lines, status) = site.post(&format!("FROM BASE\n{instruction}"), "");
        assert_eq!((lines.last(), status), (Some(&json!({"error": message, "errorDetail": {"message": message}})), json!(200)));
    }
    for query in ["", "q=1"] {
        let (lines, _) = site.post("FROM BASE\nRUN echo why; exit 3", query);
        let message = "The command '/bin/sh -c echo why; exit 3' returned a non-zero code: 3";
        assert_eq!(lines.last().unwrap()["errorDetail"], json!({"code": 3, "message": message}));
        let output: String = lines.iter().filter_map(|line| line["stream"].as_str()).collect();
        assert!(output.contains("\nwhy\n") && output.contains("(Dockerfile:2)"), "{output}");
    }
}
