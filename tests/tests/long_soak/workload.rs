//! What users do during the soak. Every step can be repeated after it was interrupted.

use std::{fs, path::PathBuf};

use anyhow::ensure;
use rcon_tests::{Cluster, Docker, IMAGE, eventually_within};

use super::{HOSTS, RECOVERY};

/// The flags and the command of both services: `steady` stays, and `churn` is created and removed in each round.
const SERVER: &str =
    "--no-resolve-image --network soak --secret token --stop-grace-period 1ms --update-monitor 100ms --update-parallelism 0";
const HTTPD: &str = "httpd -f -h /www";
/// How long the steps may take together during a fault. The one that runs then is interrupted.
const INTERRUPT_AFTER_S: u32 = 20;

pub struct Workload<'a> {
    cluster: &'a Cluster,
    docker: PathBuf,
    context: PathBuf,
    round: u32,
}

impl<'a> Workload<'a> {
    /// Creates what outlasts the rounds. `docker` is Docker's CLI.
    pub fn start(cluster: &'a Cluster, docker: PathBuf) -> Self {
        HOSTS.into_iter().for_each(|host| cluster.import_image(host));
        let context = cluster.lab.directory().join("context");
        fs::create_dir(&context).unwrap();
        fs::write(context.join("Dockerfile"), format!("FROM {IMAGE}\nARG ROUND\nRUN echo $ROUND >/round\n")).unwrap();
        cluster.rconctl(HOSTS[0]).line("network create --driver overlay --attachable --opt encrypted soak").unwrap();
        let workload = Self { cluster, docker, context, round: 0 };
        let steady = format!("rconctl service create --detach --name steady --mode global --publish 8080:80 {SERVER} {IMAGE} {HTTPD}");
        workload.shell(HOSTS[0]).sh(&format!("echo soak | rconctl secret create token -\n{steady}")).unwrap();
        workload
    }

    /// Runs the steps on a host, whatever comes of them.
    pub fn attempt(&mut self, host: &str) {
        let script = self.next_steps().join("\n");
        // `docker run` would pass SIGTERM on to its container, and keep waiting.
        self.shell(host).finish(&format!("timeout --signal KILL {INTERRUPT_AFTER_S} bash <<'END'\n{script}\nEND")).unwrap();
    }

    /// Waits until the cluster has recovered, and runs each step on a host until it succeeds.
    pub fn complete(&mut self, host: &str) {
        self.wait_until_serving();
        for step in self.next_steps() {
            eventually_within(RECOVERY, &format!("`{step}` succeeds on {host}"), || self.shell(host).sh(&step));
        }
        self.wait_until_serving();
    }

    /// Removes what interrupted steps have left, and the build cache, so that each host runs only its task of `steady`.
    pub fn clean_up(&self) {
        let script = "rconctl ps --all --quiet --filter label=soak | xargs --no-run-if-empty rconctl rm --force\n\
                      rconctl rmi --force app\nrconctl image prune --force\nrconctl builder prune --all --force\n\
                      rconctl ps --format '{{.Names}}' >&2\ntest $(rconctl ps --quiet | wc -l) = 1";
        for host in HOSTS {
            eventually_within(RECOVERY, &format!("{host} runs one task"), || self.shell(host).sh(script));
        }
    }

    fn next_steps(&mut self) -> Vec<String> {
        self.round += 1;
        let (round, context) = (self.round, self.context.display());
        let churn = format!("rconctl service create --detach --name churn --replicas 3 --publish 8081:80 {SERVER} {IMAGE} {HTTPD}");
        vec![
            format!("rconctl service inspect churn >/dev/null || {churn}"),
            format!("rconctl service update --quiet --detach=false --no-resolve-image --env-add ROUND={round} churn"),
            format!("docker service update --detach --no-resolve-image --env-add ROUND={round} steady"),
            format!("rconctl build --quiet --tag app --build-arg ROUND={round} {context}"),
            format!("docker run --rm --label soak --network soak app sh -c 'grep -x {round} /round && timeout 5 wget -qO- http://churn/'"),
            "docker ps && docker service ls && docker events --since 1m --until 0s".to_owned(),
            "! rconctl service inspect churn >/dev/null || rconctl service rm churn\nrconctl service ls --format '{{.Name}}' | xargs test steady ="
                .to_owned(),
        ]
    }

    fn wait_until_serving(&self) {
        eventually_within(RECOVERY, "every host runs its task and answers on the published port", || {
            ensure!(self.cluster.rconctl(HOSTS[0]).running_tasks("steady")?.len() == HOSTS.len());
            for host in HOSTS {
                ensure!(self.cluster.page(host)?.contains("a page"), "{host} answers with another page");
            }
            Ok(())
        });
    }

    fn shell<'b>(&'b self, host: &'b str) -> Docker<'b> {
        Docker::rcon(&self.cluster.lab, host).with_cli(&self.docker)
    }
}
