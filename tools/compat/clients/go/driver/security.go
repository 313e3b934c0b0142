package driver

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"os"
)

// Login is a SCRAM-SHA-512 login over TLS.
type Login struct {
	User     string `json:"sasl.username"`
	Password string `json:"sasl.password"`
	CA       string `json:"ssl.ca.location"`
}

// Secured returns the login in CLIENT_PROPERTIES, or false for a plaintext connection.
func Secured() (Login, bool) {
	var login Login
	text, isSet := os.LookupEnv("CLIENT_PROPERTIES")
	if isSet {
		Must(json.Unmarshal([]byte(text), &login))
	}
	return login, isSet
}

// TLS returns a configuration that trusts the login's certificate authority.
func (l Login) TLS() *tls.Config {
	pem, err := os.ReadFile(l.CA)
	Must(err)
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(pem)
	return &tls.Config{RootCAs: roots}
}
