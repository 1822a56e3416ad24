use serde_json::{Value, json};

use super::{Style, Template};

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
        ("{{.Nmae}}", "available fields: Config, Labels, Name, Names, NetworkSettings, State"),
        ("{{.Name", "has no `}}`"),
        ("{{range .Names}}", "`range` has no `end`"),
        ("{{end}}", "unexpected `end`"),
        ("{{range .Name}}{{end}}", "iterates over lists"),
        ("{{nonsense .Name}}", "no function `nonsense`; available functions: and"),
        ("{{.Name .State}}", "a function must come first"),
        ("{{index .Names 5}}", "arguments for `index`"),
        ("{{$x}}", "no variable `$x`"),
        ("{{break}}", "outside of a `range`"),
        ("{{template \"a\"}}", "no template `a`"),
        ("{{slice .Name 2 1}}", "arguments for `slice`"),
        ("{{index .Config 'Env'}}", "use double quotes"),
        ("{{}}", "missing value"),
        ("{{(.Name}}", "a `(` is not closed"),
        ("{{.Name)}}", "unexpected `)`"),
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
        (r#"{{define "a"}}{{template "a"}}{{end}}{{template "a"}}"#.to_owned(), "nested"),
        ("{{range 1000000000000000000}}{{/* a */}}{{end}}".to_owned(), "too much"),
        (format!(r#"{{{{printf "{}" "{long}"}}}}"#, "%[1]s".repeat(1000)), "too much"),
        (format!(r#"{{{{printf "%1000s" (split "{long}" "")}}}}"#), "too much"),
        ("{{range $.Names}}".repeat(60) + &"{{end}}".repeat(60), "too much"),
        (format!(r#"{{{{join (split "{long}" "") "{long}"}}}}"#), "too much"),
    ] {
        let failure = Template::parse_verbatim(&text).and_then(|template| template.render(&container())).unwrap_err();
        assert!(failure.message.contains(reason), "{}", &text[..40]);
    }
}

#[test]
fn actions_literals_and_functions_give_what_go_gives() {
    for (template, expected) in [
        (r#"{{range $i, $e := split "a,b,c" ","}}{{if eq $i 1}}{{continue}}{{end}}{{$e}}{{end}}"#, "ac"),
        ("{{range .Names}}x{{break}}{{end}}{{range 3}}{{.}}{{end}}", "x012"),
        (r#"{{define "a"}}<{{.}}{{$}}>{{end}}{{template "a" .Name}}{{block "b" 1}}[{{.}}]{{end}}"#, "<webweb>[1]"),
        ("{{1_000}} {{0x10}} {{0o17}} {{017}} {{0b11}} {{1e3}} {{.5}} {{+3}} {{'a'}} {{1e6}}", "1000 16 15 15 3 1000 0.5 3 97 1e+06"),
        (r#"{{"\x41\u00e9\101"}}{{"\\t"}}{{/* it's }} */}}"#, r"AéA\t"),
        (r#"{{slice .Name 1}} {{slice .Names 0 0}} {{index "abc" 1}} {{split "ab" ""}} {{or 1 (index .Names 9)}}"#, "eb [] 98 [a b] 1"),
        (r#"{{print 1 2 "a" "b" 3 nil}} {{title "a_b c-d"}}"#, "1 2ab3 <nil> A_b C-D"),
        (r#"{{html "<a b=\"c'\">&"}} {{urlquery "a b&c/é~"}}"#, "&lt;a b=&#34;c&#39;&#34;&gt;&amp; a+b%26c%2F%C3%A9~"),
        (r#"{{js "<a=\"é\">\n"}}"#, r#"\u003Ca\u003D\"é\"\u003E\u000A"#),
    ] {
        assert_eq!(rendered(template).as_deref(), Ok(expected), "{template}");
    }
}

#[test]
fn printf_gives_what_go_gives() {
    for (arguments, expected) in [
        (r#""%5.2f|%08.3f|%e|%g|%g" 3.14159 -2.5 1234.5678 1e21 0.00001"#, " 3.14|-002.500|1.234568e+03|1e+21|1e-05"),
        (r#""%.3g %G %v" 1234.5678 1e-7 1.0"#, "1.23e+03 1E-07 1"),
        (r#""%x|%X|%o|%b|%c|%U|%q" 255 255 8 5 65 0x1F600 65"#, "ff|FF|10|101|A|U+1F600|'A'"),
        (r#""%+d|% d|%#x|%05d|%-5d|%.3d" 3 3 255 -42 7 5"#, "+3| 3|0xff|-0042|7    |005"),
        (r#""%3s|%.2s|%6.2x|% x|%#q %+q" "é" "héllo" "abc" "abc" "a" "é""#, r#"  é|hé|  6162|61 62 63|`a` "\u00e9""#),
        (r#""%t %T %T %T %q %v" true 1 1.5 "s" .Names nil"#, r#"true int float64 string ["a" "b"] <nil>"#),
        (r#""%[2]d %[1]d|%[1]*d" 3 2"#, "2 3|  2"),
        (r#""%f %z %s %" 1 1"#, "%!f(int=1) %!z(int=1) %!s(MISSING) %!(NOVERB)"),
        (r#""%d" 1 2"#, "1%!(EXTRA int=2)"),
    ] {
        assert_eq!(rendered(&format!("{{{{printf {arguments}}}}}")).as_deref(), Ok(expected), "{arguments}");
    }
}

#[test]
fn the_fields_of_dockers_documents_print_as_their_go_types() {
    let container = json!({
        "State": {},
        "Config": {"Labels": {"a": "b"}, "Entrypoint": null, "Volumes": {"/v": {}}},
        "HostConfig": {"RestartPolicy": {"Name": "no", "MaximumRetryCount": 0}},
        "NetworkSettings": {"Ports": {"80/tcp": [{"HostIp": "127.0.0.1", "HostPort": "8080"}], "90/tcp": null}},
    });
    for (template, expected) in [
        ("{{json .State.Health}}|{{.State.Health}}|{{.Config.StopSignal}}|{{.HostConfig.NanoCPUs}}", "null|<nil>||0"),
        (r#"{{.Config.Entrypoint}}|{{join .Config.Entrypoint " "}}|{{.HostConfig.Sysctls}}|{{.Config.Volumes}}"#, "[]||map[]|map[/v:{}]"),
        (r#"{{.Config.Labels.A}}|{{index .Config.Labels "c"}}|{{eq (index .Config.Labels "c") ""}}"#, "<no value>||true"),
        ("{{.NetworkSettings.Ports}} {{.HostConfig.RestartPolicy}}", "map[80/tcp:[{127.0.0.1 8080}] 90/tcp:[]] {no 0}"),
    ] {
        assert_eq!(Template::parse(template).unwrap().render(&container).unwrap(), expected, "{template}");
    }
    assert!(Template::parse("{{.State.Health.Status}}").unwrap().render(&container).is_err());
}

#[test]
fn for_a_terminal_values_are_escaped_and_the_template_is_not() {
    let template = Template::parse("\x1b[1m{{.Name}}").unwrap();
    assert_eq!(template.render_as(&json!({"Name": "\x1b[2J"}), Style::Terminal).unwrap(), "\x1b[1m\\x1b[2J");
}
