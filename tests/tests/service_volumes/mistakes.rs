//! The refusals and warnings of a deploy that would put data where its author does not expect it.

use rcon_tests::IMAGE;

use super::{archives::shell, cluster, lab_file};

#[test]
fn a_deploy_refuses_a_renamed_service_and_a_clash_of_stack_names() {
    let Some(cluster) = cluster(1) else { return };
    let deploy = |arguments: &str, service: &str, mount: &str| {
        let (file, volume) = (lab_file(&cluster, "compose.yaml"), mount.split(':').next().unwrap());
        let quick = "stop_signal: KILL, deploy: {update_config: {monitor: 1s}}";
        let definition = format!("image: {IMAGE}, command: sleep 1000, {quick}, volumes: ['{mount}']");
        std::fs::write(&file, format!("services: {{{service}: {{{definition}}}}}\nvolumes: {{{volume}: {{}}}}")).unwrap();
        shell(&cluster, "h1", &format!("rconctl stack deploy --resolve-image never -c {file} {arguments} 2>&1 >stdout || echo refused"))
    };
    let assert_says = |said: String, words: &str| assert!(said.contains(words), "{said}");
    let assert_refuses = |said: String, words: &str| assert!(said.contains(words) && said.ends_with("refused"), "{said}");

    deploy("--detach=false shop", "db", "eu_data:/data");
    assert_eq!(deploy("--dry-run shop", "db", "eu_data:/data"), "");
    assert_refuses(deploy("shop", "pg", "eu_data:/data"), "`shop_pg` and `shop_db` would both write to volume `shop_eu_data`");
    assert_eq!(deploy("--dry-run --prune shop", "pg", "eu_data:/data"), "");
    assert_says(deploy("--dry-run shop", "db", "renamed:/data"), "empty volume `shop_renamed` in place of `shop_eu_data`");
    shell(&cluster, "h1", "rconctl volume create shop_renamed");
    assert_eq!(deploy("--dry-run shop", "db", "renamed:/data"), "");

    let clash = "stacks `shop_eu` and `shop` both name a volume `shop_eu_data`";
    assert_refuses(deploy("shop_eu", "db", "data:/data"), clash);
    shell(&cluster, "h1", "rconctl service rm shop_db");
    assert_refuses(deploy("shop_eu", "db", "data:/data"), clash);
}
