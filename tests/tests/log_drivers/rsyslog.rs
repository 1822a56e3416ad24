//! The driver `syslog` against Debian's rsyslog.

use std::{
    fs,
    path::{Path, PathBuf},
};

use anyhow::ensure;
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
use rcon_lab::Binaries;
use rcon_tests::{Cluster, IMAGE, eventually};

use super::{host, log_flags, run};

/// `DIR` stands for the test's directory. The TLS port wants a client certificate.
const CONFIGURATION: &str = r#"
global(workDirectory="DIR" defaultNetstreamDriverCAFile="DIR/ca.pem"
       defaultNetstreamDriverCertFile="DIR/server.pem" defaultNetstreamDriverKeyFile="DIR/server.key")
module(load="imudp")
module(load="imtcp")
module(load="imuxsock" sysSock.use="off")
input(type="imudp" address="127.0.0.1" port="514")
input(type="imtcp" address="127.0.0.1" port="514")
input(type="imtcp" address="127.0.0.1" port="6514" streamDriver.name="gtls" streamDriver.mode="1" streamDriver.authMode="x509/certvalid")
input(type="imuxsock" socket="DIR/log.sock")
template(name="fields" type="string" string="%programname% %syslogfacility-text%.%syslogseverity-text% %msg%\n")
action(type="omfile" file="DIR/received" template="fields")
"#;

#[test]
fn rsyslog_understands_every_format_and_transport_and_tls_is_verified() {
    let Some(cluster) = host() else { return };
    let Some(directory) = start_rsyslog(&cluster) else { return };
    let (h1, dir) = (cluster.rconctl("h1"), directory.display());
    let (trust, identity) =
        (format!("syslog-tls-ca-cert={dir}/ca.pem"), format!("syslog-tls-cert={dir}/client.pem syslog-tls-key={dir}/client.key"));
    let tls = "syslog-address=tcp+tls://localhost:6514";
    let flags = |options: &str| log_flags("syslog", &format!("tag={{{{.Name}}}} syslog-facility=local3 {options}"));
    let script = "echo one two; echo bad >&2";

    let refused = [
        ("unknown-authority", format!("{tls} {identity}")),
        ("other-name", format!("syslog-address=tcp+tls://127.0.0.1:6514 {trust} {identity}")),
        ("no-client-certificate", format!("{tls} {trust}")),
    ];
    let accepted = [
        ("udp", "syslog-address=udp://127.0.0.1 syslog-format=rfc3164".to_owned()),
        ("tcp", "syslog-address=tcp://127.0.0.1 syslog-format=rfc5424micro".to_owned()),
        ("unix", format!("syslog-address=unixgram://{dir}/log.sock")),
        ("tls", format!("{tls} {trust} {identity} syslog-format=rfc5424")),
        ("unverified", format!("{tls} {identity} syslog-tls-skip-verify=true")),
    ];
    for (name, options) in refused.iter().chain(&accepted) {
        run(&cluster, &format!("--rm --name {name}"), &flags(options), script);
    }
    let missing = flags(&format!("{tls} syslog-tls-ca-cert={dir}/absent.pem"));
    let refusal = h1.fail(&[vec!["create"], missing.iter().map(String::as_str).collect(), vec![IMAGE, "true"]].concat()).unwrap();
    assert!(refusal.contains("absent.pem"), "{refusal}");

    cluster.init();
    let of_service = log_flags("syslog", "syslog-address=tcp://127.0.0.1 syslog-facility=local3 tag=service");
    let (of_service, script) = (of_service.iter().map(String::as_str).collect(), format!("{script}; sleep 1000"));
    h1.run(&[vec!["service", "create", "--detach", "--name", "web"], of_service, vec![IMAGE, "sh", "-c", &script]].concat()).unwrap();

    let names = accepted.iter().map(|(name, _)| *name).chain(["service"]);
    let mut expected: Vec<String> =
        names.flat_map(|name| [format!("{name} local3.info one two"), format!("{name} local3.err bad")]).collect();
    expected.sort();
    eventually("rsyslog has the lines of the accepted containers, and the daemon names those that are refused", || {
        let log = fs::read_to_string(cluster.lab.daemon_log("h1"))?;
        for (name, _) in &refused {
            ensure!(log.lines().any(|line| line.contains("could not send to the log collector") && line.contains(name)), "{name}");
        }
        let received = String::from_utf8_lossy(&fs::read(directory.join("received"))?).into_owned();
        let mut lines: Vec<_> = received.lines().filter(|line| line.contains(" local3.")).map(|line| line.replace("  ", " ")).collect();
        lines.sort();
        ensure!(lines == expected, "{received}");
        Ok(())
    });
    assert!(h1.finish(&["service", "logs", "web"]).unwrap().stdout.contains("one two"));
}

/// Returns its directory. It ends with the lab.
fn start_rsyslog(cluster: &Cluster) -> Option<PathBuf> {
    let packages = [Binaries::find().unwrap().directory().with_file_name("rsyslog"), PathBuf::from("/")];
    let libraries = format!("usr/lib/{}-linux-gnu", std::env::consts::ARCH);
    let Some(package) = packages.iter().find(|root| root.join(&libraries).join("rsyslog/lmnsd_gtls.so").is_file()) else {
        eprintln!("SKIPPED: there is no rsyslog with GnuTLS; `./dev test` downloads Debian's");
        return None;
    };
    let directory = cluster.lab.directory().join("rsyslog");
    fs::create_dir(&directory).unwrap();
    write_certificates(&directory);
    let (dir, package) = (directory.display().to_string(), package.display());
    fs::write(directory.join("rsyslog.conf"), CONFIGURATION.replace("DIR", &dir)).unwrap();
    let program = format!("LD_LIBRARY_PATH={package}/{libraries} {package}/usr/sbin/rsyslogd -M {package}/{libraries}/rsyslog/");
    let script =
        format!("{program} -f {dir}/rsyslog.conf -i {dir}/pid </dev/null >{dir}/output 2>&1 || {{ cat {dir}/output >&2; exit 1; }}");
    cluster.lab.run("h1", &["sh", "-c", &script]).unwrap().success().unwrap();
    Some(directory)
}

fn write_certificates(directory: &Path) {
    let mut params = CertificateParams::new(Vec::<String>::new()).unwrap();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.distinguished_name.push(DnType::CommonName, "test authority");
    let authority = CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap();
    fs::write(directory.join("ca.pem"), authority.pem()).unwrap();
    for (file, name) in [("server", "localhost"), ("client", "h1")] {
        let key = KeyPair::generate().unwrap();
        let certificate = CertificateParams::new(vec![name.to_owned()]).unwrap().signed_by(&key, &authority).unwrap();
        fs::write(directory.join(format!("{file}.pem")), certificate.pem()).unwrap();
        fs::write(directory.join(format!("{file}.key")), key.serialize_pem()).unwrap();
    }
}
