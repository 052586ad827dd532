package config

import (
	"cmp"
	"crypto/x509"
	"strconv"
	"strings"
	"time"
)

// clientCAUserPrefix begins the name of a dynamic config for each user of ssl.client.ca.certificates. One list could not hold thousands of
// users, because Kafka's clients read at most 32 KiB per value.
const clientCAUserPrefix = "ssl.client.ca.user."

var clientCAUserKey = &finish([]Key{
	{Name: clientCAUserPrefix + "NAME", Type: Long, NoDefault: true, Valid: atLeast(0), Update: ClusterWide, Meaning: Own,
		Doc: "Accept the clients CA's certificates for this common name, if their validity starts at or after this Unix time in seconds."},
}, BrokerScope)[0]

// ClientCAAccepts reports whether the dynamic config ssl.client.ca.user.NAME admits a certificate with this common name and start of validity.
func (v View) ClientCAAccepts(commonName string, notBefore time.Time) bool {
	d := v.c.Dynamic()
	name := clientCAUserPrefix + commonName
	since, err := strconv.ParseInt(strings.TrimSpace(cmp.Or(d.Broker[name], d.Cluster[name])), 10, 64)
	return err == nil && notBefore.Unix() >= since
}

// pemCertificates accepts no text, or text with a certificate.
type pemCertificates struct{}

func (pemCertificates) Check(p any) string {
	if text := p.(string); text != "" && !x509.NewCertPool().AppendCertsFromPEM([]byte(text)) {
		return "expected certificates in PEM format, with their line breaks"
	}
	return ""
}

func (pemCertificates) String() string { return "PEM" }
