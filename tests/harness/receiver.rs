//! Receives HTTP requests on loopback, as a webhook does, and keeps those that it has accepted.

use std::collections::BTreeMap;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::atomic::{AtomicU16, Ordering};
use std::sync::{Arc, Mutex};

use serde_json::Value;

#[derive(Clone, Debug)]
pub struct Received {
    /// The headers, with their names in lower case.
    pub headers: BTreeMap<String, String>,
    pub body: Value,
}

/// Listens until the process ends, so that no other test gets its port while a cluster still sends to it.
pub struct Receiver {
    pub address: SocketAddr,
    status: Arc<AtomicU16>,
    accepted: Arc<Mutex<Vec<Received>>>,
}

impl Receiver {
    pub fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        let receiver = Self { address, status: Arc::new(AtomicU16::new(200)), accepted: Arc::default() };
        let status = Arc::clone(&receiver.status);
        let accepted = Arc::clone(&receiver.accepted);
        std::thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                // The sender may have been killed.
                let _ = answer(&stream, status.load(Ordering::SeqCst), &accepted);
            }
        });
        receiver
    }

    pub fn url(&self, path: &str) -> String {
        format!("http://{}{path}", self.address)
    }

    /// Answers further requests with this status.
    pub fn answer_with(&self, status: u16) {
        self.status.store(status, Ordering::SeqCst);
    }

    /// The requests that got the status 200, oldest first.
    pub fn accepted(&self) -> Vec<Received> {
        self.accepted.lock().unwrap().clone()
    }
}

fn answer(mut stream: &TcpStream, status: u16, accepted: &Mutex<Vec<Received>>) -> io::Result<()> {
    let mut reader = BufReader::new(stream);
    let lines = reader.by_ref().lines().map_while(Result::ok).skip(1).take_while(|line| !line.is_empty());
    let mut headers = BTreeMap::new();
    for line in lines {
        if let Some((name, value)) = line.split_once(": ") {
            headers.insert(name.to_lowercase(), value.to_owned());
        }
    }
    let length = headers.get("content-length").and_then(|length| length.parse().ok()).unwrap_or(0);
    let body = serde_json::from_reader(reader.take(length))?;
    if status == 200 {
        accepted.lock().unwrap().push(Received { headers, body });
    }
    write!(stream, "HTTP/1.1 {status} X\r\ncontent-length: 0\r\nconnection: close\r\n\r\n")
}
