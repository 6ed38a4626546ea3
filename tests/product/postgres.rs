//! A client for the lab's PostgreSQL. Unlike `psql`, it starts no process, so the test can afford many logins.

use std::io::{self, Read, Write};
use std::os::unix::net::UnixStream;
use std::path::Path;

use harness::until::DEADLINE;

const PROTOCOL_3: u32 = 0x0003_0000;
/// The body of the message with which the server asks for the password in plain text.
const WANTS_PASSWORD: [u8; 4] = [0, 0, 0, 3];

pub(crate) struct Session(UnixStream);

impl Session {
    /// `url` is `postgresql://ACCOUNT:PASSWORD@...`. The error has the server's reason.
    pub(crate) fn open(socket: &Path, url: &str) -> io::Result<Self> {
        let (login, _) = url.trim_start_matches("postgresql://").split_once('@').unwrap();
        let (account, password) = login.split_once(':').unwrap();
        let mut session = Self(UnixStream::connect(socket)?);
        session.0.set_read_timeout(Some(DEADLINE))?;
        let parameters = format!("user\0{account}\0database\0postgres\0\0");
        session.send(b"", &[&PROTOCOL_3.to_be_bytes(), parameters.as_bytes()].concat())?;
        let request = session.receive()?;
        assert_eq!(request, (b'R', WANTS_PASSWORD.to_vec()), "the database does not ask for a password");
        session.send(b"p", format!("{password}\0").as_bytes())?;
        session.wait_until_ready()?;
        Ok(session)
    }

    /// Inserts a row. That needs a privilege that an account has only as a member of its role.
    pub(crate) fn write_row(&mut self) -> io::Result<()> {
        self.send(b"Q", b"INSERT INTO orders DEFAULT VALUES\0")?;
        self.wait_until_ready()
    }

    fn send(&mut self, kind: &[u8], body: &[u8]) -> io::Result<()> {
        let length = u32::try_from(body.len() + 4).unwrap();
        self.0.write_all(&[kind, &length.to_be_bytes(), body].concat())
    }

    fn receive(&mut self) -> io::Result<(u8, Vec<u8>)> {
        let mut head = [0; 5];
        self.0.read_exact(&mut head)?;
        let [kind, length @ ..] = head;
        let mut body = vec![0; u32::from_be_bytes(length) as usize - 4];
        self.0.read_exact(&mut body)?;
        if kind == b'E' {
            let fields = String::from_utf8_lossy(&body);
            let message = fields.split('\0').find_map(|field| field.strip_prefix('M'));
            return Err(io::Error::other(message.unwrap_or_default()));
        }
        Ok((kind, body))
    }

    fn wait_until_ready(&mut self) -> io::Result<()> {
        while self.receive()?.0 != b'Z' {}
        Ok(())
    }
}
