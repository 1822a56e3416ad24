//! Images as other tools make them, in an OCI layout that skopeo copies from.

use std::{
    fs,
    io::{self, Read},
    os::unix::fs::symlink,
    path::{Path, PathBuf},
    process::Command,
};

use rcon_lab::{Lab, rootfs};
use serde_json::{Value, json};

/// An OCI layout with `base`, `changed` on top of it, and `several` for two machines.
#[derive(Debug)]
pub struct Layout(PathBuf);

impl Layout {
    /// Makes the images with umoci and buildah. `changed` has what layers can have: removed files, a directory that hides its namesake,
    /// a file that a hard link of the layer below leads to, and an extended attribute.
    pub fn make(lab: &Lab) -> Self {
        let directory = lab.directory().join("images");
        fs::create_dir_all(&directory).unwrap();
        let (layout, bundle) = (directory.join("layout"), directory.join("bundle"));
        let of = |tag: &str| format!("{}:{tag}", layout.display());
        tool("umoci", &["init", "--layout", &text(&layout)]);
        tool("umoci", &["new", "--image", &of("base")]);
        tool("umoci", &["unpack", "--image", &of("base"), &text(&bundle)]);
        let root = bundle.join("rootfs");
        rootfs::make(&root, "the first page\n").unwrap();
        fs::write(root.join("root/linked"), "linked").unwrap();
        fs::hard_link(root.join("root/linked"), root.join("root/other")).unwrap();
        fs::write(root.join("root/gone"), "gone").unwrap();
        fs::create_dir(root.join("root/hidden")).unwrap();
        fs::write(root.join("root/hidden/below"), "below").unwrap();
        tool("umoci", &["repack", "--image", &of("base"), &text(&bundle)]);
        tool(
            "umoci",
            &["config", "--image", &of("base"), "--config.cmd", "cat", "--config.cmd", "/www/index.html", "--config.env", "PATH=/bin"],
        );
        fs::remove_dir_all(&bundle).unwrap();

        tool("umoci", &["unpack", "--image", &of("base"), &text(&bundle)]);
        fs::write(root.join("www/index.html"), "the second page\n").unwrap();
        fs::remove_file(root.join("root/gone")).unwrap();
        fs::hard_link(root.join("root/linked"), root.join("root/third")).unwrap();
        symlink("/root/linked", root.join("root/link")).unwrap();
        rustix::fs::setxattr(root.join("www/index.html"), "user.note", b"kept", rustix::fs::XattrFlags::empty()).unwrap();
        tool("umoci", &["repack", "--image", &of("changed"), &text(&bundle)]);
        let own = directory.join("own");
        fs::create_dir(&own).unwrap();
        fs::write(own.join("above"), "above").unwrap();
        tool("umoci", &["insert", "--image", &of("changed"), "--opaque", &text(&own), "/root/hidden"]);
        Self(layout)
    }

    /// Adds a layer with one file that no compression makes smaller.
    pub fn add_random_file(&self, tag: &str, bytes: u64) {
        let directory = self.0.with_file_name("random");
        fs::create_dir(&directory).unwrap();
        let mut random = fs::File::open("/dev/urandom").unwrap().take(bytes);
        io::copy(&mut random, &mut fs::File::create(directory.join("file")).unwrap()).unwrap();
        tool("umoci", &["insert", "--image", &format!("{}:{tag}", self.0.display()), &text(&directory), "/random"]);
    }

    /// Adds the tag `name` for an index as BuildKit makes it: the image `tag` for this machine, and its attestation.
    pub fn add_attested_index(&self, tag: &str, name: &str) {
        const REF_NAME: &str = "org.opencontainers.image.ref.name";
        let read = |path: PathBuf| serde_json::from_slice::<Value>(&fs::read(path).unwrap()).unwrap();
        let blob = |entry: &Value| read(self.0.join("blobs").join(entry["digest"].as_str().unwrap().replace(':', "/")));
        let mut listing = read(self.0.join("index.json"));
        let mut image =
            listing["manifests"].as_array().unwrap().iter().find(|entry| entry["annotations"][REF_NAME] == tag).unwrap().clone();
        image["platform"] = json!({"os": "linux", "architecture": blob(&blob(&image)["config"])["architecture"]});

        let unknown = json!({"os": "unknown", "architecture": "unknown"});
        let statement = self.put("application/vnd.in-toto+json", &json!({"_type": "https://in-toto.io/Statement/v0.1"}));
        let mut configuration = unknown.clone();
        configuration["rootfs"] = json!({"type": "layers", "diff_ids": [statement["digest"]]});
        let configuration = self.put("application/vnd.oci.image.config.v1+json", &configuration);
        let document = |media_type: &str, mut fields: Value| {
            fields["schemaVersion"] = 2.into();
            fields["mediaType"] = media_type.into();
            self.put(media_type, &fields)
        };
        let mut attestation =
            document("application/vnd.oci.image.manifest.v1+json", json!({"config": configuration, "layers": [statement]}));
        attestation["platform"] = unknown;
        attestation["annotations"] =
            json!({"vnd.docker.reference.type": "attestation-manifest", "vnd.docker.reference.digest": image["digest"]});
        let mut index = document("application/vnd.oci.image.index.v1+json", json!({"manifests": [attestation, image]}));
        index["annotations"] = json!({REF_NAME: name});
        listing["manifests"].as_array_mut().unwrap().push(index);
        fs::write(self.0.join("index.json"), listing.to_string()).unwrap();
    }

    /// Stores a document, and returns its descriptor.
    fn put(&self, media_type: &str, document: &Value) -> Value {
        let (path, bytes) = (self.0.join("new"), document.to_string());
        fs::write(&path, &bytes).unwrap();
        let hex = tool("sha256sum", &[&text(&path)])[..64].to_owned();
        fs::rename(path, self.0.join("blobs/sha256").join(&hex)).unwrap();
        json!({"mediaType": media_type, "digest": format!("sha256:{hex}"), "size": bytes.len()})
    }

    /// How skopeo names one of them.
    pub fn image(&self, tag: &str) -> String {
        format!("oci:{}:{tag}", self.0.display())
    }
}

fn text(path: &Path) -> String {
    path.display().to_string()
}

/// Runs a tool on this machine and gives what it printed; panics with its complaint.
pub fn tool(program: &str, arguments: &[&str]) -> String {
    let output = Command::new(program).args(arguments).output().unwrap_or_else(|error| panic!("{program}: {error}"));
    let complaint = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{program} {}: {complaint}", arguments.join(" "));
    String::from_utf8_lossy(&output.stdout).trim().to_owned()
}
