"""TLS and SASL settings in each library's terms, from the variables that `run --secure` sets.

TLS_CA is the CA's file. Then either TLS_CERT names a file with a certificate and its key, or SASL_USER and SASL_PASSWORD log in.
"""

import os
import ssl

CA, CERTIFICATE, USER, PASSWORD = map(os.environ.get, ["TLS_CA", "TLS_CERT", "SASL_USER", "SASL_PASSWORD"])
PROTOCOL = "SASL_SSL" if USER else "SSL"
MECHANISM = "SCRAM-SHA-256"


def librdkafka():
    if not CA:
        return {}
    if USER:
        identity = {"sasl.mechanism": MECHANISM, "sasl.username": USER, "sasl.password": PASSWORD}
    else:
        identity = {"ssl.certificate.location": CERTIFICATE, "ssl.key.location": CERTIFICATE}
    return {"security.protocol": PROTOCOL, "ssl.ca.location": CA, **identity}


def python():
    """For kafka-python and aiokafka."""
    if not CA:
        return {}
    context = ssl.create_default_context(cafile=CA)
    settings = {"security_protocol": PROTOCOL, "ssl_context": context}
    if USER:
        return {**settings, "sasl_mechanism": MECHANISM, "sasl_plain_username": USER, "sasl_plain_password": PASSWORD}
    context.load_cert_chain(CERTIFICATE)
    return settings
