package record

import (
	"crypto/tls"
	"crypto/x509"
	"os"
)

// User and Password log in with SCRAM-SHA-256, unless they are empty.
var User, Password = os.Getenv("SASL_USER"), os.Getenv("SASL_PASSWORD")

// TLS returns the settings from TLS_CA and TLS_CERT, or nil for plain text.
func TLS() *tls.Config {
	if os.Getenv("TLS_CA") == "" {
		return nil
	}
	config := &tls.Config{RootCAs: x509.NewCertPool()}
	config.RootCAs.AppendCertsFromPEM(Must(os.ReadFile(os.Getenv("TLS_CA"))))
	if path := os.Getenv("TLS_CERT"); path != "" {
		config.Certificates = []tls.Certificate{Must(tls.LoadX509KeyPair(path, path))}
	}
	return config
}

// Must returns the value, or panics with the error.
func Must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}
