//! The driver of etcd-client for `make parity`. test/e2e/soak/parity_clients.py defines the protocol.
use etcd_client::{Client, ConnectOptions, GetOptions, WatchOptions};
use std::{collections::HashMap, error::Error, time::Duration};
use tokio::io::{stdin, AsyncBufReadExt, BufReader};
use tokio::time::{sleep, timeout};

type Outcome = Result<i64, Box<dyn Error + Send + Sync>>;

async fn watch(mut client: Client, words: &[String]) -> Outcome {
    let options = WatchOptions::new().with_start_revision(words[4].parse()?);
    let mut stream = client.watch(words[3].as_str(), Some(options)).await?;
    while let Some(response) = stream.message().await? {
        if response.canceled() {
            return Err(format!("canceled {}", response.cancel_reason()).into());
        } else if response.created() {
            println!("{} created", words[0]);
        } else if response.events().is_empty() {
            println!("{} empty", words[0]);
        }
        for kv in response.events().iter().filter_map(|event| event.kv()) {
            println!("{} event {}", words[0], kv.version());
        }
    }
    Err("closed".into())
}

/// The library leaves the renewals to the program.
async fn renew(mut client: Client, lease: i64) {
    loop {
        sleep(Duration::from_secs(1)).await;
        let _ = timeout(Duration::from_secs(1), client.lease_keep_alive(lease)).await;
    }
}

async fn call(mut client: Client, words: &[String]) -> Outcome {
    let key = words[3].as_str();
    match words[1].as_str() {
        "put" => {
            client.put(key, "v".repeat(words[4].parse()?), None).await?;
            Ok(0)
        }
        "get" => {
            let is_local = words[4] == "serializable";
            let options = is_local.then(|| GetOptions::new().with_serializable());
            let response = client.get(key, options).await?;
            Ok(response.kvs().first().map_or(0, |kv| kv.version()))
        }
        _ => {
            let lease = client.lease_grant(words[3].parse()?, None).await?.id();
            tokio::spawn(renew(client, lease));
            Ok(lease)
        }
    }
}

fn report(id: &str, outcome: Outcome) {
    match outcome {
        Ok(value) => println!("{id} ok {value}"),
        Err(error) => println!("{id} error {}", error.to_string().replace('\n', " ")),
    }
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn Error>> {
    let deadline = Duration::from_secs(std::env::args().nth(1).ok_or("no deadline")?.parse()?);
    let mut sessions = HashMap::new();
    let mut lines = BufReader::new(stdin()).lines();
    while let Some(line) = lines.next_line().await? {
        let words: Vec<String> = line.split(' ').map(String::from).collect();
        if words[1] == "open" {
            let login = ConnectOptions::new().with_user("root", &words[4]);
            let options = (words[4] != "-").then(|| login.with_auto_token_refresh(true));
            let opened = Client::connect(words[3].split(',').collect::<Vec<_>>(), options).await;
            let stored = opened.map(|client| sessions.insert(words[2].clone(), client));
            report(&words[0], stored.map(|_| 0).map_err(Into::into));
            continue;
        }
        let client = sessions[&words[2]].clone();
        tokio::spawn(async move {
            let outcome = match words[1].as_str() {
                "watch" => Ok(watch(client, &words).await),
                _ => timeout(deadline, call(client, &words)).await,
            };
            report(&words[0], outcome.unwrap_or_else(|late| Err(late.into())));
        });
    }
    Ok(())
}
