//! Runs etcd with mutual TLS on loopback, for comparison, and calls its gRPC API.

use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::Arc;

use harness::ports::reserved_address;
use harness::until::until;
use prost::Message;
use rcgen::CertifiedKey;
use rustls::crypto::aws_lc_rs;
use rustls::pki_types::{PrivateKeyDer, ServerName};
use rustls::{ClientConfig, RootCertStore};
use tokio::runtime::Runtime;
use tokio_rustls::TlsConnector;
use tonic::codegen::http::uri::PathAndQuery;
use tonic::transport::Channel;
use tonic::{Request, Status};
use wardroom_api::{Net, TcpNet, channel};

/// The members of one cluster. They end when this value is dropped.
pub(crate) struct Etcd {
    members: Vec<Member>,
    tls: TlsConnector,
}

struct Member {
    arguments: Vec<String>,
    address: String,
    data: PathBuf,
    process: Child,
}

impl Drop for Etcd {
    fn drop(&mut self) {
        for member in &mut self.members {
            member.kill();
        }
    }
}

impl Member {
    fn kill(&mut self) {
        // It may have ended already.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

pub(crate) fn is_installed() -> bool {
    Command::new("etcd").arg("--version").stdout(Stdio::null()).status().is_ok_and(|status| status.success())
}

impl Etcd {
    /// Starts a cluster, and waits until it has a leader.
    pub(crate) fn start(runtime: &Runtime, dir: &Path, members: usize) -> Self {
        std::fs::create_dir_all(dir).unwrap();
        // One self-signed certificate is the root and the identity of all members and clients.
        let CertifiedKey { cert, signing_key } = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
        let certificate = dir.join("certificate.pem");
        let key = dir.join("key.pem");
        std::fs::write(&certificate, cert.pem()).unwrap();
        std::fs::write(&key, signing_key.serialize_pem()).unwrap();
        let mut roots = RootCertStore::empty();
        roots.add(cert.der().clone()).unwrap();
        let mut config = ClientConfig::builder_with_provider(Arc::new(aws_lc_rs::default_provider()))
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_root_certificates(roots)
            .with_client_auth_cert(vec![cert.der().clone()], PrivateKeyDer::Pkcs8(signing_key.serialize_der().into()))
            .unwrap();
        config.alpn_protocols = vec![b"h2".to_vec()];

        let peers: Vec<String> = (0..members).map(|_| reserved_address()).collect();
        let named = peers.iter().enumerate().map(|(number, peer)| format!("m{number}=https://{peer}"));
        let all = named.collect::<Vec<_>>().join(",");
        let certificate = certificate.display();
        let key = key.display();
        let members = peers.iter().enumerate().map(|(number, peer)| {
            let address = reserved_address();
            let data = dir.join(format!("m{number}"));
            let arguments = vec![
                format!("--name=m{number}"),
                format!("--data-dir={}", data.display()),
                format!("--initial-cluster={all}"),
                format!("--listen-peer-urls=https://{peer}"),
                format!("--initial-advertise-peer-urls=https://{peer}"),
                format!("--listen-client-urls=https://{address}"),
                format!("--advertise-client-urls=https://{address}"),
                format!("--cert-file={certificate}"),
                format!("--key-file={key}"),
                format!("--trusted-ca-file={certificate}"),
                "--client-cert-auth".to_owned(),
                format!("--peer-cert-file={certificate}"),
                format!("--peer-key-file={key}"),
                format!("--peer-trusted-ca-file={certificate}"),
                "--peer-client-cert-auth".to_owned(),
            ];
            Member { process: run(&arguments), arguments, address, data }
        });
        let cluster = Self { members: members.collect(), tls: TlsConnector::from(Arc::new(config)) };
        cluster.leader(runtime);
        cluster
    }

    /// A client with its own connection to a member.
    pub(crate) fn client(&self, member: usize) -> Channel {
        let tls = self.tls.clone();
        let address = self.members[member % self.members.len()].address.clone();
        channel::lazy(move || {
            let tls = tls.clone();
            let address = address.clone();
            async move {
                let name = ServerName::try_from("127.0.0.1").expect("this is an IP address");
                tls.connect(name, TcpNet.connect(&address).await?).await
            }
        })
    }

    /// Waits until all members answer and agree on a leader, and returns its index.
    pub(crate) fn leader(&self, runtime: &Runtime) -> usize {
        let _inside = runtime.enter();
        let clients: Vec<Channel> = (0..self.members.len()).map(|member| self.client(member)).collect();
        until("etcd has a leader", || {
            let asked = clients.iter().map(|client| runtime.block_on(status(client)).ok());
            let statuses = asked.collect::<Option<Vec<StatusAnswer>>>()?;
            let leader = statuses.first()?.leader;
            let agree = statuses.iter().all(|member| member.leader == leader);
            if !agree {
                return None;
            }
            statuses.iter().position(|member| member.header.as_ref().is_some_and(|header| header.member_id == leader))
        })
    }

    pub(crate) fn version(&self, runtime: &Runtime) -> String {
        let _inside = runtime.enter();
        runtime.block_on(status(&self.client(0))).unwrap().version
    }

    pub(crate) fn kill(&mut self, member: usize) {
        self.members[member].kill();
    }

    pub(crate) fn restart(&mut self, member: usize) {
        let member = &mut self.members[member];
        member.process = run(&member.arguments);
    }

    /// The process and the data directory of a member.
    pub(crate) fn pid_and_dir(&self, member: usize) -> (u32, PathBuf) {
        (self.members[member].process.id(), self.members[member].data.clone())
    }
}

fn run(arguments: &[String]) -> Child {
    let mut etcd = Command::new("etcd");
    etcd.args(arguments).args(["--logger=zap", "--log-level=fatal"]).stdin(Stdio::null()).stdout(Stdio::null());
    etcd.stderr(Stdio::null()).spawn().unwrap()
}

pub(crate) async fn put(client: &Channel, key: &str, value: &[u8]) -> Result<(), Status> {
    let asked = Put { key: key.as_bytes().to_vec(), value: value.to_vec() };
    call::<_, Nothing>(client, "/etcdserverpb.KV/Put", asked).await.map(drop)
}

/// The number of keys in an answer that contains all keys from `first` on, without their values.
pub(crate) async fn list(client: &Channel, first: &str, only_one: bool) -> Result<usize, Status> {
    // A zero byte as the end of the range means all keys after the first one.
    let end = if only_one { Vec::new() } else { vec![0] };
    let asked = Range { key: first.as_bytes().to_vec(), end, keys_only: true };
    Ok(call::<_, Listed>(client, "/etcdserverpb.KV/Range", asked).await?.keys.len())
}

async fn status(client: &Channel) -> Result<StatusAnswer, Status> {
    call(client, "/etcdserverpb.Maintenance/Status", Nothing {}).await
}

async fn call<Q, A>(client: &Channel, path: &'static str, message: Q) -> Result<A, Status>
where
    Q: Message + 'static,
    A: Message + Default + 'static,
{
    let mut client = tonic::client::Grpc::new(client.clone()).max_decoding_message_size(usize::MAX);
    client.ready().await.map_err(|error| Status::unavailable(error.to_string()))?;
    let codec = tonic_prost::ProstCodec::<Q, A>::default();
    Ok(client.unary(Request::new(message), PathAndQuery::from_static(path), codec).await?.into_inner())
}

// The fields of etcd's messages that are used here.

#[derive(Clone, PartialEq, Message)]
struct Nothing {}

#[derive(Clone, PartialEq, Message)]
struct Put {
    #[prost(bytes = "vec", tag = "1")]
    key: Vec<u8>,
    #[prost(bytes = "vec", tag = "2")]
    value: Vec<u8>,
}

#[derive(Clone, PartialEq, Message)]
struct Range {
    #[prost(bytes = "vec", tag = "1")]
    key: Vec<u8>,
    #[prost(bytes = "vec", tag = "2")]
    end: Vec<u8>,
    #[prost(bool, tag = "8")]
    keys_only: bool,
}

#[derive(Clone, PartialEq, Message)]
struct Listed {
    #[prost(message, repeated, tag = "2")]
    keys: Vec<Key>,
}

#[derive(Clone, PartialEq, Message)]
struct Key {
    #[prost(bytes = "vec", tag = "1")]
    key: Vec<u8>,
}

#[derive(Clone, PartialEq, Message)]
struct StatusAnswer {
    #[prost(message, optional, tag = "1")]
    header: Option<Header>,
    #[prost(string, tag = "2")]
    version: String,
    #[prost(uint64, tag = "4")]
    leader: u64,
}

#[derive(Clone, PartialEq, Message)]
struct Header {
    #[prost(uint64, tag = "2")]
    member_id: u64,
}
