use super::*;

fn volume(name: &str) -> VolumeMount {
    VolumeMount { name: Some(name.parse().unwrap()), ..VolumeMount::default() }
}

fn bind(source: &str, make_missing: bool) -> BindMount {
    BindMount { source: source.into(), make_missing, ..BindMount::default() }
}

fn mount(target: &str, read_only: bool, source: MountSource) -> Mount {
    Mount { target: target.into(), read_only, source }
}

fn options(options: &[&str]) -> MountSource {
    MountSource::Tmpfs(TmpfsMount { options: options.iter().map(|option| (*option).to_owned()).collect() })
}

#[test]
fn the_flag_v_reads_as_in_docker() {
    use MountSource::{Bind, Volume};
    for (text, expected) in [
        ("data:/data", mount("/data", false, Volume(volume("data")))),
        ("data:/data/:ro", mount("/data", true, Volume(volume("data")))),
        ("data:/data:nocopy,z", mount("/data", false, Volume(VolumeMount { no_copy: true, ..volume("data") }))),
        ("/data", mount("/data", false, Volume(VolumeMount::default()))),
        ("/host:/a/./b//c", mount("/a/b/c", false, Bind(bind("/host", true)))),
        ("./here:/a:rw", mount("/a", false, Bind(bind("./here", true)))),
        ("/host:/a:ro,rslave", mount("/a", true, Bind(BindMount { propagation: Propagation::RSlave, ..bind("/host", true) }))),
    ] {
        assert_eq!(Mount::from_volume_flag(text).as_ref(), Ok(&expected), "{text}");
    }
}

#[test]
fn what_is_wrong_with_the_flag_v_is_said_in_dockers_words() {
    for (text, expected) in [
        ("", "invalid volume specification: ''"),
        ("/a:ro", "invalid volume specification: '/a:ro'"),
        (":/a", "invalid volume specification: ':/a'"),
        ("a:/b:ro:x", "invalid volume specification: 'a:/b:ro:x'"),
        ("data:/data:fast", "invalid mode: fast"),
        ("data:/data:ro,rw", "invalid mode: ro,rw"),
        ("data:/data:rshared", "invalid mode: rshared"),
        ("/host:/a:nocopy", "invalid mode: nocopy"),
        ("data:data", "invalid mount path: 'data' mount path must be absolute"),
        ("data", "invalid mount path: 'data' mount path must be absolute"),
        ("data:/x/..", "invalid mount path: '/x/..' destination can't be '/'"),
        ("a/b:/data", "'a/b' is not a valid volume name; to mount a host directory, use an absolute path"),
    ] {
        assert_eq!(Mount::from_volume_flag(text).unwrap_err().to_string(), expected, "{text}");
    }
}

#[test]
fn the_flag_mount_reads_as_in_docker() {
    use MountSource::{Bind, Volume};
    let with_options = VolumeMount {
        driver: "local".into(),
        options: [("type".into(), "nfs".into()), ("o".into(), "addr=10.0.0.1,rw".into())].into(),
        labels: [("k".into(), "v".into())].into(),
        ..volume("v")
    };
    let sub = VolumeMount { no_copy: true, subpath: "a/b".into(), ..volume("v") };
    let recursion = |recursion| Bind(BindMount { recursion, ..bind("/h", false) });
    for (text, expected) in [
        ("source=v,target=/d", mount("/d", false, Volume(volume("v")))),
        ("dst=/d", mount("/d", false, Volume(VolumeMount::default()))),
        ("type=volume,src=v,destination=/d,readonly,volume-nocopy,volume-subpath=a/b", mount("/d", true, Volume(sub))),
        (
            r#"src=v,dst=/d,volume-driver=local,volume-opt=type=nfs,"volume-opt=o=addr=10.0.0.1,rw",volume-label=k=v"#,
            mount("/d", false, Volume(with_options)),
        ),
        ("type=bind,source=/h,target=/d,ro=true", mount("/d", true, Bind(bind("/h", false)))),
        ("type=bind,source=/h,target=/d,bind-recursive=disabled", mount("/d", false, recursion(Recursion::Disabled))),
        ("type=bind,source=/h,target=/d,readonly,bind-recursive=writable", mount("/d", true, recursion(Recursion::Writable))),
        (
            "type=bind,src=/h,dst=/d,bind-propagation=rshared",
            mount("/d", false, Bind(BindMount { propagation: Propagation::RShared, ..bind("/h", false) })),
        ),
        (
            "type=tmpfs,dst=/t,tmpfs-size=1G,tmpfs-mode=1770",
            mount("/t", false, options(&["noexec", "nosuid", "nodev", "size=1073741824", "mode=1770"])),
        ),
    ] {
        assert_eq!(Mount::from_mount_flag(text).as_ref(), Ok(&expected), "{text}");
    }
}

#[test]
fn what_is_wrong_with_the_flag_mount_is_said_in_dockers_words() {
    for (text, expected) in [
        ("type=bind,source=/h", "target is required"),
        ("type=bind,target=/d", "source is required"),
        ("source", "invalid field 'source' must be a key=value pair"),
        ("colour=red,target=/d", "unexpected key 'colour' in 'colour=red'"),
        ("target=/d,readonly=maybe", "invalid value for readonly: maybe"),
        ("type=floppy,target=/d", "invalid value for type: floppy"),
        ("type=bind,source=/h,target=/d,volume-nocopy", "cannot mix 'volume-*' options with mount type 'bind'"),
        ("type=volume,target=/d,tmpfs-size=1m", "cannot mix 'tmpfs-*' options with mount type 'volume'"),
        ("type=tmpfs,target=/d,source=/x", "a tmpfs has no source"),
        ("target=/d,volume-subpath=../x", "invalid value for volume-subpath: ../x"),
        ("type=tmpfs,target=/d,tmpfs-size=much", "invalid value for tmpfs-size: much"),
        (
            "type=bind,source=/h,target=/d,bind-recursive=readonly",
            "option 'bind-recursive=writable' and 'readonly' require the option 'readonly'",
        ),
        (
            "type=bind,source=/h,target=/d,readonly,bind-recursive=readonly,bind-propagation=rslave",
            "option 'bind-recursive=readonly' requires 'bind-propagation=rprivate'",
        ),
        ("target=/d,\"volume-opt=a", "invalid volume specification: 'target=/d,\"volume-opt=a'"),
    ] {
        assert_eq!(Mount::from_mount_flag(text).unwrap_err().to_string(), expected, "{text}");
    }
}

#[test]
fn a_tmpfs_takes_options_over_the_defaults_and_nothing_else() {
    for (text, expected) in [
        ("/t", &["noexec", "nosuid", "nodev"][..]),
        ("/t:size=64m,mode=1777,uid=33", &["noexec", "nosuid", "nodev", "size=67108864", "mode=1777", "uid=33"]),
        ("/t:exec,size=1k,size=50%", &["nosuid", "nodev", "exec", "size=50%"]),
    ] {
        assert_eq!(Mount::from_tmpfs_flag(text).unwrap().source, options(expected), "{text}");
    }
    assert!(Mount::from_tmpfs_flag("/t:ro").unwrap().read_only);
    for text in ["t", "/", "/t:fast", "/t:mode=9", "/t:size=-1", "/t:lowerdir=/etc"] {
        assert!(Mount::from_tmpfs_flag(text).is_err(), "{text}");
    }
}
