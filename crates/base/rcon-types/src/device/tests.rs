use super::*;

fn words(text: &str) -> Vec<String> {
    text.split_whitespace().map(str::to_owned).collect()
}

fn offered() -> Vec<CdiDevice> {
    let device = |(name, parts): (&str, &str)| CdiDevice { name: name.to_owned(), parts: words(parts) };
    let list = [
        ("intel.com/gpu=card0", ""),
        ("intel.com/gpu=card1", ""),
        ("intel.com/npu=0", ""),
        ("nvidia.com/gpu=0", ""),
        ("nvidia.com/gpu=1", ""),
        ("nvidia.com/gpu=all", "nvidia.com/gpu=0 nvidia.com/gpu=1"),
        ("nvidia.com/gpu=GPU-a", "nvidia.com/gpu=0"),
    ];
    list.map(device).into()
}

fn request(driver: &str, count: i64, ids: &str, capabilities: &str) -> DeviceRequest {
    let capabilities = capabilities.split_terminator('|').map(words).collect();
    DeviceRequest { driver: driver.to_owned(), count, device_ids: words(ids), capabilities, ..DeviceRequest::default() }
}

fn chosen(requests: &[DeviceRequest], taken: &str) -> Result<String, Unavailable> {
    let devices = select(requests, &offered(), &taken.split_whitespace().collect())?;
    Ok(devices.into_iter().map(|device| device.name).collect::<Vec<_>>().join(" "))
}

#[test]
fn device_names_follow_the_specification() {
    for text in ["nvidia.com/gpu=0", "a/b=c", "vendor.com/gpu=0:1", "k8s.gpu.nvidia.com/claim=a_b-c.d"] {
        assert!(split_name(text).is_some(), "{text}");
    }
    let long = format!("a/b={}", "c".repeat(MAX_NAME_BYTES));
    for text in ["/dev/a=b", "gpu=0", "a/b", "a/b=", "1a/b=c", "a/b/c=d", "a./b=c", "a/b=c:", "a/b=c d", "a/b=c=d", "a/b=é", &long] {
        assert_eq!(split_name(text), None, "{text}");
    }
}

#[test]
fn a_request_gets_devices_of_the_kind_that_its_driver_and_capabilities_name() {
    for (request, expected) in [
        (request("cdi", 0, "intel.com/npu=0 nvidia.com/gpu=1 intel.com/npu=0", "gpu"), "intel.com/npu=0 nvidia.com/gpu=1"),
        (request("", 1, "", "gpu"), "nvidia.com/gpu=0"),
        (request("", 2, "", "compute utility"), "nvidia.com/gpu=0 nvidia.com/gpu=1"),
        (request("nvidia", -1, "", ""), "nvidia.com/gpu=all"),
        (request("", 0, "GPU-a 1", "gpu"), "nvidia.com/gpu=GPU-a nvidia.com/gpu=1"),
        (request("intel", -1, "", "gpu"), "intel.com/gpu=card0 intel.com/gpu=card1"),
        (request("", 1, "", "intel gpu"), "intel.com/gpu=card0"),
        (request("", 1, "", "tpu|npu"), "intel.com/npu=0"),
        (request("intel.com/npu", 1, "", "gpu"), "intel.com/npu=0"),
        (request("", 0, "", "gpu"), ""),
    ] {
        assert_eq!(chosen(std::slice::from_ref(&request), "").as_deref(), Ok(expected), "{request:?}");
    }
}

#[test]
fn a_request_that_cannot_be_granted_says_why() {
    for (request, expected) in [
        (request("cdi", 1, "", ""), "no count"),
        (request("cdi", 0, "0", ""), "not a CDI device name"),
        (request("", 1, "0", "gpu"), "both a count and device ids; a list of ids needs quotes"),
        (request("", 1, "", ""), "neither a driver nor a capability"),
        (request("", 0, "2", "gpu"), "unresolvable CDI device `nvidia.com/gpu=2`"),
        (request("amd", 1, "", "gpu"), "could not select device driver \"amd\" with capabilities: [[gpu]]"),
        (request("", 1, "", "gpu warp"), "[[gpu warp]]"),
        (request("", 3, "", "gpu"), "3 requested, 2 present"),
    ] {
        let error = chosen(&[request], "").unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn a_taken_device_is_given_under_none_of_its_names() {
    let taken = "nvidia.com/gpu=0";
    assert_eq!(chosen(&[request("", 1, "", "gpu")], taken).as_deref(), Ok("nvidia.com/gpu=1"));
    for (count, ids) in [(2, ""), (-1, ""), (0, "0"), (0, "GPU-a"), (0, "all")] {
        assert!(matches!(chosen(&[request("", count, ids, "gpu")], taken), Err(Unavailable::Reserved(_))), "{count} {ids}");
    }
}

#[test]
fn a_count_leaves_a_device_that_a_later_request_names() {
    let requests = [request("", 1, "", "gpu"), request("", 0, "GPU-a", "gpu")];
    assert_eq!(chosen(&requests, "").as_deref(), Ok("nvidia.com/gpu=GPU-a nvidia.com/gpu=1"));
}

#[test]
fn requests_are_limited_in_number_and_size() {
    let one = request("", 1, "", "gpu");
    assert!(check_limits(&vec![one.clone(); MAX_REQUESTS]).is_ok());
    assert!(check_limits(&vec![one; MAX_REQUESTS + 1]).is_err());
    assert!(check_limits(&[request("", 0, &"0 ".repeat(2000), "gpu")]).is_err());
    assert!(check_limits(&[request(&"x".repeat(MAX_NAME_BYTES + 1), 0, "", "")]).is_err());
}
