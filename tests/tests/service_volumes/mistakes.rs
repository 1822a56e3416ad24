//! The warnings of a deploy that would put data where its author does not expect it.

use rcon_tests::IMAGE;

use super::{archives::shell, cluster, lab_file};

#[test]
fn a_deploy_names_an_images_volume_a_renamed_service_and_a_clash_of_stack_names() {
    let Some(cluster) = cluster(2) else { return };
    let deploy = |arguments: &str, service: &str, image: &str, mount: &str| {
        let (file, volume) = (lab_file(&cluster, "compose.yaml"), mount.split(':').next().unwrap());
        let quick = "stop_signal: KILL, deploy: {update_config: {monitor: 1s}}";
        let definition = format!("image: {image}, command: sleep 1000, {quick}, volumes: ['{mount}']");
        std::fs::write(&file, format!("services: {{{service}: {{{definition}}}}}\nvolumes: {{{volume}: {{}}}}")).unwrap();
        shell(&cluster, "h1", &format!("rconctl stack deploy --resolve-image never -c {file} {arguments} 2>&1 >stdout"))
    };
    let assert_says = |said: String, words: &str| assert!(said.contains(words), "{said}");

    // Only the worker has this image.
    shell(&cluster, "h2", "tar -C ../rootfs -c . | rconctl image import --change 'VOLUME /db/data' - localhost/db");
    assert_says(deploy("--dry-run app", "db", "localhost/db", "data:/db"), "declares `VOLUME /db/data`");
    assert_eq!(deploy("--dry-run app", "db", "localhost/db", "data:/db/data"), "");
    let create = "rconctl service create -d --no-resolve-image --replicas 0 --name plain --mount src=plain,dst=/db localhost/db true";
    assert_says(shell(&cluster, "h1", create), "declares `VOLUME /db/data`");

    deploy("--detach=false shop", "db", IMAGE, "eu_data:/data");
    assert_eq!(deploy("--dry-run shop", "db", IMAGE, "eu_data:/data"), "");
    assert_says(deploy("--dry-run shop", "pg", IMAGE, "eu_data:/data"), "`shop_pg` and `shop_db` both write to volume `shop_eu_data`");
    assert_eq!(deploy("--dry-run --prune shop", "pg", IMAGE, "eu_data:/data"), "");
    assert_says(deploy("--dry-run shop", "db", IMAGE, "renamed:/data"), "empty volume `shop_renamed` in place of `shop_eu_data`");
    shell(&cluster, "h1", "rconctl volume create shop_renamed");
    assert_eq!(deploy("--dry-run shop", "db", IMAGE, "renamed:/data"), "");

    let clash = "stacks `shop_eu` and `shop` both name a volume `shop_eu_data`";
    assert_says(deploy("--dry-run shop_eu", "db", IMAGE, "data:/data"), clash);
    shell(&cluster, "h1", "rconctl service rm shop_db");
    assert_says(deploy("--dry-run shop_eu", "db", IMAGE, "data:/data"), clash);
}
