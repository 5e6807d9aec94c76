//! Runs a three-member etcd cluster on loopback, with a minimal client for unary gRPC calls.

use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::{Arc, LazyLock};
use std::time::{Duration, Instant};

use anyhow::{Context, bail, ensure};
use bytes::Bytes;
use h2::client::SendRequest;
use hyper::http::Request;
use rustls::{ClientConfig, RootCertStore};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::TlsConnector;

use crate::PATIENCE;
use crate::fleet::uses_tls;

/// The first port for clients; that for the other members is ten higher.
const PORT: usize = 23_790;

/// The certificate of all members.
static CERTIFICATE: LazyLock<rcgen::CertifiedKey<rcgen::KeyPair>> =
    LazyLock::new(|| rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).expect("a valid name"));

fn scheme() -> &'static str {
    if uses_tls() { "https" } else { "http" }
}

fn pem(label: &str, der: &[u8]) -> String {
    format!("-----BEGIN {label}-----\n{}\n-----END {label}-----\n", data_encoding::BASE64.encode(der))
}

fn tls_connector() -> anyhow::Result<TlsConnector> {
    let mut roots = RootCertStore::empty();
    roots.add(CERTIFICATE.cert.der().clone())?;
    let builder = ClientConfig::builder_with_provider(collective_types::tls::provider());
    let mut config = builder.with_safe_default_protocol_versions()?.with_root_certificates(roots).with_no_client_auth();
    config.alpn_protocols = vec![b"h2".to_vec()];
    Ok(Arc::new(config).into())
}

/// Returns the line in which etcd states its version; `None` if it is not installed.
pub(crate) fn version() -> Option<String> {
    let output = Command::new("etcd").arg("--version").output().ok().filter(|output| output.status.success())?;
    String::from_utf8_lossy(&output.stdout).lines().next().map(str::to_owned)
}

/// A running cluster.
#[derive(Debug)]
pub(crate) struct Etcd {
    folder: tempfile::TempDir,
    processes: Vec<Child>,
}

impl Etcd {
    /// Starts three members.
    pub(crate) async fn start() -> anyhow::Result<Self> {
        let folder = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR"))?;
        std::fs::write(folder.path().join("crt"), pem("CERTIFICATE", CERTIFICATE.cert.der()))?;
        std::fs::write(folder.path().join("key"), pem("PRIVATE KEY", &CERTIFICATE.signing_key.serialize_der()))?;
        let processes = (0..3).map(|member| spawn(folder.path(), member)).collect::<anyhow::Result<_>>()?;
        let etcd = Self { folder, processes };
        for member in 0..3 {
            etcd.answers(member).await?;
        }
        Ok(etcd)
    }

    /// Waits until a member takes a write.
    async fn answers(&self, member: usize) -> anyhow::Result<()> {
        let start = Instant::now();
        loop {
            if let Ok(mut client) = Client::connect(member).await
                && client.write("probe", "1").await.is_ok()
            {
                return Ok(());
            }
            ensure!(start.elapsed() < PATIENCE, "etcd does not answer");
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    }

    pub(crate) fn process(&self, member: usize) -> u32 {
        self.processes[member].id()
    }

    pub(crate) fn kill(&mut self, member: usize) {
        let _ = self.processes[member].kill();
        let _ = self.processes[member].wait();
    }

    /// Starts a member again. Returns once it takes a write.
    pub(crate) async fn restart(&mut self, member: usize) -> anyhow::Result<()> {
        self.processes[member] = spawn(self.folder.path(), member)?;
        self.answers(member).await
    }

    /// Returns the member that leads.
    pub(crate) async fn leader(&self) -> anyhow::Result<usize> {
        let mut ids = Vec::new();
        let mut leader = 0;
        for member in 0..3 {
            let status = Client::connect(member).await?.call("/etcdserverpb.Maintenance/Status", &[]).await?;
            let header = find_field(&status, 1).and_then(|field| field.bytes());
            let id = header.and_then(|header| find_field(header, 2)?.number());
            ids.push(id.unwrap_or_default());
            leader = find_field(&status, 4).and_then(|id| id.number()).unwrap_or_default();
        }
        ids.iter().position(|id| *id == leader).context("etcd has no leader")
    }
}

impl Drop for Etcd {
    fn drop(&mut self) {
        (0..3).for_each(|member| self.kill(member));
    }
}

fn spawn(folder: &Path, member: usize) -> anyhow::Result<Child> {
    let url = |member: usize, offset: usize| format!("http://127.0.0.1:{}", PORT + member + offset);
    let cluster: Vec<_> = (0..3).map(|member| format!("e{member}={}", url(member, 10))).collect();
    let log = std::fs::File::create(folder.join(format!("log{member}")))?;
    let client_url = format!("{}://127.0.0.1:{}", scheme(), PORT + member);
    let mut command = Command::new("etcd");
    if uses_tls() {
        command.arg("--cert-file").arg(folder.join("crt")).arg("--key-file").arg(folder.join("key"));
    }
    command
        .args(["--name", &format!("e{member}"), "--initial-cluster", &cluster.join(",")])
        .args(["--listen-client-urls", &client_url, "--advertise-client-urls", &client_url])
        .args(["--listen-peer-urls", &url(member, 10), "--initial-advertise-peer-urls", &url(member, 10)])
        .arg("--data-dir")
        .arg(folder.join(format!("e{member}")))
        .stdin(Stdio::null())
        .stdout(log.try_clone()?)
        .stderr(log)
        .spawn()
        .context("etcd does not start")
}

/// A connection to one member. Clones share it.
#[derive(Clone, Debug)]
pub(crate) struct Client {
    requests: SendRequest<Bytes>,
    authority: String,
}

impl Client {
    pub(crate) async fn connect(member: usize) -> anyhow::Result<Self> {
        let authority = format!("127.0.0.1:{}", PORT + member);
        let stream = tokio::net::TcpStream::connect(&authority).await?;
        stream.set_nodelay(true)?;
        if uses_tls() {
            Self::over(tls_connector()?.connect("127.0.0.1".try_into()?, stream).await?, authority).await
        } else {
            Self::over(stream, authority).await
        }
    }

    async fn over(
        stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
        authority: String,
    ) -> anyhow::Result<Self> {
        let (requests, connection) = h2::client::handshake(stream).await?;
        tokio::spawn(connection);
        Ok(Self { requests, authority })
    }

    pub(crate) async fn write(&mut self, key: &str, value: &str) -> anyhow::Result<()> {
        let message = [field(1, key.as_bytes()), field(2, value.as_bytes())].concat();
        self.call("/etcdserverpb.KV/Put", &message).await.map(drop)
    }

    /// Writes a value in a transaction that compares the stored one.
    pub(crate) async fn write_if(&mut self, key: &str, expected: &str, value: &str) -> anyhow::Result<()> {
        // Field 2 of a comparison is its target, and the target 3 is the value.
        let compare = [vec![2 << 3, 3], field(3, key.as_bytes()), field(7, expected.as_bytes())].concat();
        let put = field(2, &[field(1, key.as_bytes()), field(2, value.as_bytes())].concat());
        let answer = self.call("/etcdserverpb.KV/Txn", &[field(1, &compare), field(2, &put)].concat()).await?;
        ensure!(find_field(&answer, 2).and_then(Value::number) == Some(1), "the comparison failed");
        Ok(())
    }

    /// Reads what this member has, without asking others.
    pub(crate) async fn read(&mut self, key: &str) -> anyhow::Result<Option<String>> {
        const SERIALIZABLE: [u8; 2] = [7 << 3, 1];
        let answer =
            self.call("/etcdserverpb.KV/Range", &[&field(1, key.as_bytes())[..], &SERIALIZABLE].concat()).await?;
        let pair = find_field(&answer, 2).and_then(|pair| pair.bytes());
        let value = pair.and_then(|pair| find_field(pair, 5)?.bytes());
        Ok(value.map(|value| String::from_utf8_lossy(value).into_owned()))
    }

    /// Sends one message and returns the answer.
    async fn call(&mut self, path: &str, message: &[u8]) -> anyhow::Result<Vec<u8>> {
        let request = Request::post(format!("{}://{}{path}", scheme(), self.authority));
        let request = request.header("content-type", "application/grpc").header("te", "trailers").body(())?;
        let mut frame = vec![0];
        frame.extend_from_slice(&u32::try_from(message.len())?.to_be_bytes());
        frame.extend_from_slice(message);
        let mut requests = self.requests.clone().ready().await?;
        let (response, mut stream) = requests.send_request(request, false)?;
        stream.send_data(frame.into(), true)?;
        let answering = async {
            let mut body = response.await?.into_body();
            let mut answer = Vec::new();
            while let Some(part) = body.data().await {
                let part = part?;
                body.flow_control().release_capacity(part.len())?;
                answer.extend_from_slice(&part);
            }
            anyhow::Ok(answer)
        };
        let mut answer = tokio::time::timeout(PATIENCE, answering).await??;
        // An error has no message, only a status in the trailers.
        if answer.len() < 5 {
            bail!("etcd refused {path}");
        }
        Ok(answer.split_off(5))
    }
}

/// One value of a message in Protocol Buffers.
#[derive(Clone, Copy, Debug)]
enum Value<'a> {
    Number(u64),
    Bytes(&'a [u8]),
}

impl<'a> Value<'a> {
    const fn number(self) -> Option<u64> {
        if let Self::Number(number) = self { Some(number) } else { None }
    }

    const fn bytes(self) -> Option<&'a [u8]> {
        if let Self::Bytes(bytes) = self { Some(bytes) } else { None }
    }
}

fn varint(mut number: usize, out: &mut Vec<u8>) {
    while number > 127 {
        out.push(number as u8 | 128);
        number >>= 7;
    }
    out.push(number as u8);
}

fn field(number: u8, bytes: &[u8]) -> Vec<u8> {
    let mut out = vec![number << 3 | 2];
    varint(bytes.len(), &mut out);
    out.extend_from_slice(bytes);
    out
}

/// Returns the first field of a message that has this number.
fn find_field(message: &[u8], wanted: u64) -> Option<Value<'_>> {
    fields(message).find(|(number, _)| *number == wanted).map(|(_, value)| value)
}

/// Returns the fields of a message with their numbers, up to the first of a kind that etcd's answers do not have.
fn fields(mut rest: &[u8]) -> impl Iterator<Item = (u64, Value<'_>)> {
    fn number(rest: &mut &[u8]) -> Option<u64> {
        let mut number = 0;
        for shift in (0..64).step_by(7) {
            let (byte, after) = rest.split_first()?;
            *rest = after;
            number |= u64::from(byte & 127) << shift;
            if byte & 128 == 0 {
                return Some(number);
            }
        }
        None
    }
    std::iter::from_fn(move || {
        let tag = number(&mut rest)?;
        let value = match tag & 7 {
            0 => Value::Number(number(&mut rest)?),
            2 => {
                let length = usize::try_from(number(&mut rest)?).ok()?;
                let (bytes, after) = rest.split_at_checked(length)?;
                rest = after;
                Value::Bytes(bytes)
            }
            _ => return None,
        };
        Some((tag >> 3, value))
    })
}
