"""Certificates and settings for a node with a secured listener. OpenSSL issues them, as another organization's CA would."""

import subprocess

USER, PASSWORD = "alice", "alice-secret"


def issue(directory):
    """Writes ca.pem, and broker.pem and client.pem with their keys. Returns the node's TLS properties."""
    def request(options):
        command = f"openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes {options}"
        return subprocess.run(command.split(), cwd=directory, check=True, capture_output=True, text=True).stdout

    request("-subj /CN=ca -keyout ca.key -out ca.pem -addext keyUsage=critical,keyCertSign")
    extensions = "-addext basicConstraints=CA:FALSE -addext subjectAltName=IP:127.0.0.1,DNS:localhost"
    for name in ("broker", "client"):
        path = directory / f"{name}.pem"
        path.touch(0o600)
        path.write_text(request(f"-subj /CN={name} -CA ca.pem -CAkey ca.key -keyout - {extensions}"))
    return [f"ssl.keystore.location={directory}/broker.pem", f"ssl.truststore.location={directory}/ca.pem"]


def create_user(binary, address):
    command = [binary, "user", "create", USER, "--password-stdin", "-b", address]
    subprocess.run(command, input=PASSWORD, text=True, check=True, stdout=subprocess.DEVNULL)


def admit_client(binary, address, directory, login):
    """Gives the client ACLs on topics, groups and transactional ids. Returns its variables, which security.py describes."""
    variables = {"TLS_CA": f"{directory}/ca.pem", "JAVA_CLIENT_CONFIG": f"{directory}/client.properties"}
    java = ["ssl.truststore.type=PEM", f"ssl.truststore.location={directory}/ca.pem"]
    if login == "scram":
        create_user(binary, address)
        variables |= {"SASL_USER": USER, "SASL_PASSWORD": PASSWORD}
        module = f'org.apache.kafka.common.security.scram.ScramLoginModule required username="{USER}" password="{PASSWORD}";'
        java += ["security.protocol=SASL_SSL", "sasl.mechanism=SCRAM-SHA-256", f"sasl.jaas.config={module}"]
    else:
        variables["TLS_CERT"] = f"{directory}/client.pem"
        java += ["security.protocol=SSL", "ssl.keystore.type=PEM", f"ssl.keystore.location={directory}/client.pem"]
    (directory / "client.properties").write_text("\n".join(java))
    principal = USER if login == "scram" else "CN=client"
    grant = f"acl add --principal User:{principal} --operation all --topic * --group * --transactional-id * -b {address}"
    subprocess.run([binary, *grant.split()], check=True, stdout=subprocess.DEVNULL)
    return variables
