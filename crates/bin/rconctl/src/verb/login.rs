//! `rconctl login` and `rconctl logout`

use std::io::{self, BufRead, IsTerminal, Write};

use clap::Args as ClapArgs;
use rcon_proto::v1::{LogInRequest, RegistryCredentials};
use rcon_types::text::read_bytes;

use crate::{
    connect::{Agent, answer},
    credentials,
    output::line,
    report::{Outcome, Report, invalid, local},
    secret::silently,
};

/// Longest password on standard input. Some registries take a whole key file as one.
const PASSWORD_BYTES: usize = 64 * 1024;

/// Example: rconctl login -u ann --password-stdin registry.example.org < password
#[derive(Debug, ClapArgs)]
pub struct Args {
    /// HOST[:PORT] of the registry
    #[arg(default_value = "docker.io")]
    registry: String,
    /// User name; asked for if none is given
    #[arg(short, long)]
    username: Option<String>,
    /// Password or token; other users of this host can see it while the command runs
    #[arg(short, long, conflicts_with = "password_stdin")]
    password: Option<String>,
    /// Read the password from standard input
    #[arg(long, requires = "username")]
    password_stdin: bool,
}

/// Example: rconctl logout registry.example.org
#[derive(Debug, ClapArgs)]
pub struct LogoutArgs {
    /// HOST[:PORT] of the registry
    #[arg(default_value = "docker.io")]
    registry: String,
}

/// Checks credentials with the registry and keeps them where Docker does.
pub async fn run(args: Args, agent: &Agent) -> Outcome {
    let host = credentials::host(&args.registry)?.to_owned();
    let user = match args.username {
        Some(user) => user,
        None => ask("Username: ")?,
    };
    let secret = match args.password {
        Some(password) => password,
        None if args.password_stdin => {
            let text = read_bytes(io::stdin().lock(), PASSWORD_BYTES).map_err(|e| local("could not read the password", &e))?;
            let text = String::from_utf8(text).map_err(|_| invalid("the password is not UTF-8: save its file as UTF-8"))?;
            text.trim_start_matches('\u{feff}').trim_end_matches(['\r', '\n']).to_owned()
        }
        None => silently(|| ask("Password: "))?,
    };
    if user.is_empty() || secret.is_empty() {
        return Err(invalid("a login needs a user name and a password"));
    }
    let credentials = RegistryCredentials { user, secret };
    let granted = answer(agent.images().log_in(LogInRequest { host: host.clone(), credentials: Some(credentials.clone()) })).await?;
    let token = Some(granted.identity_token).filter(|token| !token.is_empty());
    let place = credentials::keep(&host, &credentials, token.as_deref()).await?;
    eprintln!("{} is stored in {place}.", if token.is_some() { "An identity token" } else { "The password" });
    line("Login Succeeded")
}

/// Forgets credentials.
pub async fn logout(args: LogoutArgs) -> Outcome {
    let host = credentials::host(&args.registry)?;
    if credentials::forget(host).await? {
        line(format_args!("Removed the login for {host}"))
    } else {
        line(format_args!("Not logged in to {host}"))
    }
}

fn ask(question: &str) -> Result<String, Report> {
    if !io::stdin().is_terminal() {
        return Err(invalid("cannot prompt without a terminal: use --username and --password-stdin"));
    }
    let failed = |error: io::Error| local("could not prompt", &error);
    eprint!("{question}");
    io::stderr().flush().map_err(failed)?;
    let mut answer = String::new();
    io::stdin().lock().read_line(&mut answer).map_err(failed)?;
    Ok(answer.trim_end_matches(['\r', '\n']).to_owned())
}
