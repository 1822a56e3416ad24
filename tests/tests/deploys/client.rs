//! What `rconctl stack` sends of its machine, and what it prints of the managers' answers.

use std::{fs, path::PathBuf};

use rcon_tests::{Cluster, IMAGE, machine_can};

/// A manager with the image, and a directory for the files of the stack `shop`.
struct Project {
    cluster: Cluster,
    directory: PathBuf,
}

impl Project {
    fn new() -> Option<Self> {
        let cluster = machine_can().then(|| Cluster::up(1))?;
        cluster.import_image("h1");
        let project = Self { directory: cluster.lab.directory().join("project"), cluster };
        fs::create_dir(&project.directory).unwrap();
        Some(project)
    }

    fn write(&self, name: &str, text: &str) {
        fs::write(self.directory.join(name), text).unwrap();
    }

    /// Runs a script in the directory, and returns all its output.
    #[track_caller]
    fn shell(&self, script: &str, code: i32) -> String {
        let script = format!("cd {} && {{ {script}; }} 2>&1", self.directory.display());
        let finished = self.cluster.lab.run("h1", &["sh", "-c", &script]).unwrap();
        assert_eq!(finished.status.code(), Some(code), "{finished:?}");
        finished.stdout
    }
}

#[track_caller]
fn assert_has(text: &str, parts: &[&str]) {
    for part in parts {
        assert!(text.contains(part), "`{part}` is not in:\n{text}");
    }
}

const DEPLOY: &str = "rconctl stack deploy -c compose.yaml shop";
const TASK: &str = "command: sleep 1000, stop_grace_period: 0s, deploy: {update_config: {monitor: 100ms}}";

#[test]
fn releases_are_listed_with_their_author_and_rolled_back_and_no_variable_is_emptied() {
    let Some(project) = Project::new() else { return };
    let service = format!("web: {{image: {IMAGE}, {TASK}, environment: [PASSWORD], secrets: [key]}}");
    project.write("compose.yaml", &format!("services:\n  {service}\nsecrets: {{key: {{file: key}}}}"));
    project.write("key", "first");
    let first = project.shell(&format!("GITHUB_TRIGGERING_ACTOR=ada PASSWORD=a {DEPLOY}"), 0);
    assert_has(&first, &["Creating secret shop_key", "Creating service shop_web", "Release 1 of stack shop is serving"]);

    assert_has(&project.shell(DEPLOY, 1), &["error: compose.yaml:2: services.web.environment[0]: ", "PASSWORD"]);
    project.write("key", "second");
    let planned = project.shell(&format!("PASSWORD= {DEPLOY} --dry-run"), 0);
    assert_has(&planned, &["~ secret shop_key", "~ service shop_web", r#"+ TaskTemplate.ContainerSpec.Env: "PASSWORD=""#]);
    assert_has(&project.shell(&format!("PASSWORD= {DEPLOY} --detach"), 0), &["Release 2 of stack shop is stored"]);

    let planned = project.shell("rconctl stack rollback --to 1 --dry-run shop", 0);
    assert_has(
        &planned,
        &["Stack shop would return to release 1", "~ secret shop_key", r#"+ TaskTemplate.ContainerSpec.Env: "PASSWORD=a""#],
    );
    let restored = project.shell("rconctl stack rollback --to 1 shop", 0);
    assert_has(&restored, &["Stack shop returns to release 1", "Rolling back service shop_web", "Release 3 of stack shop is serving"]);
    let history = project.shell("rconctl stack history shop --format '{{.ID}}|{{.Verdict}}|{{.Changes}} by {{.Author}}'", 0);
    assert_has(&history, &["3|serving|rollback to 1; updated shop_web", "1|serving|created shop_web", "by ada (Actions)"]);

    assert_has(&project.shell("rconctl stack rm shop", 0), &["Removing service shop_web", "Removing network shop_default"]);
    assert_has(&project.shell("rconctl stack history shop", 1), &["nothing found in stack: shop"]);
}

#[test]
fn an_image_that_no_registry_has_is_built_and_may_be_the_context_of_another() {
    let Some(project) = Project::new() else { return };
    let base = "base: {image: 'localhost:1/base:1', build: base, scale: 0}";
    let web = format!("web: {{build: {{context: web, additional_contexts: {{base: 'service:base'}}}}, {TASK}}}");
    project.write("compose.yaml", &format!("services:\n  {base}\n  {web}"));
    // The sources of a build are missed only when it is needed.
    assert_has(&project.shell(&format!("{DEPLOY} --dry-run"), 1), &["compose.yaml:2: services.base.build"]);
    project.shell("mkdir base web", 0);
    project.write("base/Dockerfile", &format!("FROM {IMAGE}\nRUN cat /proc/sys/kernel/random/uuid >/build"));
    project.write("web/Dockerfile", "FROM base");
    assert_has(&project.shell(&format!("{DEPLOY} --dry-run"), 0), &["* image localhost:1/base:1", "* image shop_web"]);

    assert_has(&project.shell(DEPLOY, 0), &["Building image localhost:1/base:1", "Release 1 of stack shop is serving"]);
    assert_has(&project.shell(DEPLOY, 0), &["Building image localhost:1/base:1", "Service shop_web is up to date"]);
    assert_has(&project.shell(&format!("{DEPLOY} --no-cache --detach"), 0), &["Updating service shop_web"]);
}
