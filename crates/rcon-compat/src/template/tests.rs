use serde_json::{Value, json};

use super::Template;

fn container() -> Value {
    json!({
        "Name": "web",
        "Names": ["a", "b"],
        "Labels": "hosts=a,b,tier=front",
        "State": {"Pid": 7, "Status": "running", "Running": true},
        "Config": {"Env": ["A=1", "B=2"], "Labels": {"com.example.tier": "front", "zone": "x"}},
        "NetworkSettings": {
            "Networks": {"back": {"IPAddress": "10.0.0.2"}, "front": {"IPAddress": "10.0.1.2"}},
            "Ports": {"443/tcp": null, "80/tcp": [{"HostIp": "0.0.0.0", "HostPort": "8080"}]},
        },
    })
}

fn rendered(template: &str) -> Result<String, String> {
    Template::parse(template).and_then(|template| template.render(&container())).map_err(|report| report.to_string())
}

#[test]
fn templates_that_people_use_with_docker_give_the_same() {
    for (template, expected) in [
        ("{{.Name}}", "web"),
        ("{{ .State.Pid }}\\t{{.Name}}", "7\tweb"),
        ("{{json .State}}", r#"{"Pid":7,"Running":true,"Status":"running"}"#),
        ("x{{.Names.1}}y", "xby"),
        ("plain", "plain"),
        ("{{.NAME}} {{.State.PID}}", "web 7"),
        (r#"{{.Label "tier"}} {{$.Label "hosts"}} {{.Label "none"}}."#, "front a,b ."),
        ("{{range .NetworkSettings.Networks}}{{.IPAddress}} {{end}}", "10.0.0.2 10.0.1.2 "),
        ("{{range $p, $conf := .NetworkSettings.Ports}}{{if $conf}}{{$p}} -> {{(index $conf 0).HostPort}}{{end}}{{end}}", "80/tcp -> 8080"),
        (r#"{{(index (index .NetworkSettings.Ports "80/tcp") 0).HostPort}}"#, "8080"),
        (r#"{{index .Config.Labels "com.example.tier"}}|{{index .Config.Labels "none"}}"#, "front|"),
        ("{{range $k, $v := .Config.Labels}}{{$k}}={{$v}};{{end}}", "com.example.tier=front;zone=x;"),
        (r#"{{join .Config.Env " "}} {{.Name | upper | printf "%-5s|%q" "x"}}"#, "A=1 B=2 x    |\"WEB\""),
        ("{{if .State.Health}}{{.State.Health.Status}}{{else}}none{{end}}", "none"),
        (r#"{{if and .State.Running (eq .State.Status "running" "paused")}}up{{else if .Name}}?{{end}}"#, "up"),
        ("{{with .State}}{{.Pid}} of {{$.Name}}{{end}}", "7 of web"),
        ("{{range .Names}}{{println .}}{{end}}", "a\nb\n"),
        ("a  {{- /* nothing */ -}}  b {{- .Name -}} c", "abwebc"),
        ("{{.Names}} {{.State}} {{len .Names}}", "[a b] map[Pid:7 Running:true Status:running] 2"),
        (r#"{{$n := .Name}}{{range .Names}}{{if gt (len $n) 2}}{{$n}}{{.}}{{end}}{{end}}{{title "a bc"}}"#, "webawebbA Bc"),
        (r#"{{range (split "x,y" ",")}}<{{.}}>{{else}}none{{end}}{{truncate .Name 2}}"#, "<x><y>we"),
        (r#"{{"}}"}}{{`\d`}}"#, r"}}\d"),
    ] {
        assert_eq!(rendered(template).as_deref(), Ok(expected), "{template}");
    }
}

#[test]
fn a_template_that_makes_no_sense_says_why() {
    for (template, expected) in [
        ("{{.Nmae}}", "there are: Config, Labels, Name, Names, NetworkSettings, State"),
        ("{{.Name", "has no `}}`"),
        ("{{range .Names}}", "`range` has no `end`"),
        ("{{end}}", "an `end` too many"),
        ("{{range .Name}}{{end}}", "goes over lists"),
        ("{{nonsense .Name}}", "no function `nonsense`; there are: and"),
        ("{{.Name .State}}", "a function must come first"),
        ("{{index .Names 5}}", "`index` does not go"),
        ("{{$x}}", "no variable `$x`"),
        ("{{}}", "something is missing"),
        ("{{(.Name}}", "a `(` is not closed"),
        ("{{.Name)}}", "a `)` too many"),
        ("{{\"a}}", "has no `}}`"),
    ] {
        let said = rendered(template).unwrap_err();
        assert!(said.contains(expected), "{template}: {said}");
    }
}

#[test]
fn task_templates_keep_backslashes_and_join_their_arguments() {
    let template = Template::parse_verbatim(r#"C:\temp\{{join "-" .Name .State.Pid}}"#).unwrap();
    assert_eq!(template.render(&container()).unwrap(), r"C:\temp\web-7");
}

#[test]
fn nesting_and_the_work_of_a_task_template_are_limited() {
    let long = "x".repeat(20_000);
    for (text, reason) in [
        (["{{", &"(".repeat(100_000), "}}"].concat(), "nested"),
        ("{{if 1}}".repeat(10_000), "nested"),
        ("{{if 0}}".to_owned() + &"{{else if 0}}".repeat(10_000), "nested"),
        (r#"{{$a := "x"}}"#.to_owned() + &"{{$a = print $a $a}}".repeat(60), "too much"),
        ("{{range $.Names}}".repeat(60) + &"{{end}}".repeat(60), "too much"),
        (format!(r#"{{{{join (split "{long}" "") "{long}"}}}}"#), "too much"),
    ] {
        let failure = Template::parse_verbatim(&text).and_then(|template| template.render(&container())).unwrap_err();
        assert!(failure.message.contains(reason), "{}", &text[..40]);
    }
}
