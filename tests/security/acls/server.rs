//! A node with a PLAINTEXT listener for the administrator and a SASL listener for the user alice.

use std::fs::{self, File};
use std::net::TcpStream;
use std::process::{Child, Command, Stdio};

use kafka_protocol::messages::{CreateAclsRequest, DeleteAclsRequest, SaslAuthenticateRequest, SaslHandshakeRequest};
use thalweg_model::acl::{Operation, ResourceType};
use thalweg_tests::calls::text;
use thalweg_tests::node::{binary, free_addr};
use thalweg_tests::{Cli, Conn, tethered, until};

pub(super) struct Server {
    child: Child,
    command: Command,
    internal: String,
    pub external: String,
    pub cli: Cli,
}

impl Server {
    pub(super) fn start(settings: &[&str]) -> Server {
        let (internal, external) = (free_addr(), free_addr());
        let cli = Cli::at(&internal);
        let mut command = tethered(binary());
        command.args(["dev", "--log-level", "warn,audit=info", "--http", &free_addr()]);
        command.args(["--listen", &format!("PLAINTEXT://{internal},SASL_PLAINTEXT://{external}")]);
        for setting in
            ["sasl.enabled.mechanisms=PLAIN", "authorizer.enable=true", "super.users=User:ANONYMOUS;User:root"]
                .iter()
                .chain(settings)
        {
            command.args(["--set", setting]);
        }
        command.args(["--set", "connection.failed.authentication.delay.ms=0"]);
        command.arg("--data-dir").arg(cli.home().join("data"));
        command.stdout(Stdio::null()).stderr(File::create(cli.home().join("log")).unwrap());
        let mut server = Server { child: command.spawn().unwrap(), command, internal, external, cli };
        server.await_listener();
        server.cli.ok_with("user create alice --password-stdin", b"hunter2\n");
        server
    }

    fn kill(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }

    pub(super) fn restart(&mut self) {
        self.kill();
        self.child = self.command.spawn().unwrap();
        self.await_listener();
    }

    fn await_listener(&mut self) {
        until("the listener", || {
            assert!(self.child.try_wait().unwrap().is_none(), "{}", self.log());
            TcpStream::connect(&self.external).is_ok()
        });
    }

    pub(super) fn log(&self) -> String {
        fs::read_to_string(self.cli.home().join("log")).unwrap()
    }

    pub(super) fn admin(&self) -> Conn {
        Conn::open(&self.internal)
    }

    pub(super) fn alice(&self) -> Conn {
        self.login("hunter2").unwrap()
    }

    pub(super) fn login(&self, password: &str) -> Option<Conn> {
        let mut conn = Conn::open(&self.external);
        conn.call(1, &request!(SaslHandshakeRequest { mechanism: "PLAIN" }));
        let request = SaslAuthenticateRequest::default().with_auth_bytes(format!("\0alice\0{password}").into());
        (conn.call(2, &request).error_code == 0).then_some(conn)
    }

    /// Replaces all ACLs with these permissions of alice.
    pub(super) fn grant(&self, permissions: &[(Operation, ResourceType, &str)]) {
        let mut admin = self.admin();
        let all = request!(DeleteAclsRequest { filters: [{
            resource_type_filter: (1), resource_name_filter: (None), pattern_type_filter: (1),
            principal_filter: (None), host_filter: (None), operation: (1), permission_type: (1)
        }] });
        assert_eq!(admin.call(3, &all).filter_results[0].error_code, 0);
        let mut request = CreateAclsRequest::default();
        for (operation, resource_type, name) in permissions {
            fill!(request.creations, [{
                resource_type: (resource_type.code()), resource_name: (text(name)), principal: "User:alice",
                host: "*", operation: (operation.code()), permission_type: (3)
            }]);
        }
        assert!(admin.call(3, &request).results.iter().all(|result| result.error_code == 0));
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.kill();
        if !std::thread::panicking() {
            thalweg_tests::messages::assert_no_debug_output(&self.log());
        }
    }
}
