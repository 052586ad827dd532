package doctor

import (
	"fmt"
	"strings"
	"time"
)

// protocol is the value of security.protocol for a client of this listener.
func (a *Answer) protocol() string {
	protocol := "PLAINTEXT"
	if a.TLS != nil {
		protocol = "SSL"
	}
	if a.SASL != nil && a.SASL.State != LoginUnasked {
		protocol = "SASL_" + protocol
	}
	return protocol
}

func plainTextFinding(a *Answer) Finding {
	return Finding{
		Severity: Problem, What: "the client is configured for TLS, but this listener uses plaintext",
		Why: "the broker reads the TLS handshake as a request of 369 MB and closes the connection",
		Do:  fmt.Sprintf("set security.protocol=%s (here: no --tls flags); or use a listener with TLS", a.protocol()),
	}
}

func tlsFindings(a *Answer, now time.Time) []Finding {
	var list []Finding
	if !a.Client.TLS {
		list = append(list, Finding{
			Severity: Problem, What: "this listener uses TLS, but the client is configured for plaintext",
			Why: "such a client gets closed connections or waits forever; one that is configured for TLS has no problem",
			Do: "set security.protocol=SSL (SASL_SSL with SASL), and add the CA certificate to the truststore (here: --tls, --tls-ca FILE); " +
				"or use a listener without TLS",
		})
	}
	if a.TLS.Err != "" {
		return append(list, handshakeFinding(a))
	}
	return append(list, certificateFindings(a, now)...)
}

// clientCertAlerts are the TLS alerts with which a broker rejects a client certificate, as crypto/tls names them.
var clientCertAlerts = []struct{ alert, what, do string }{
	{"expired certificate", "the broker says that the client's certificate has expired", "renew the client's certificate; if it is new, check the broker's clock"},
	{"revoked certificate", "the broker says that the client's certificate was revoked", "give the client another certificate"},
	{"", "the broker does not accept the client's certificate", "add the issuing CA to the broker's truststore (ssl.truststore.location), or give the client a " +
		"certificate from a trusted CA"},
}

// handshakeFinding explains why a handshake failed.
func handshakeFinding(a *Answer) Finding {
	t := a.TLS
	f := Finding{Severity: Problem, Why: "no request can be sent without a TLS handshake"}
	switch {
	case t.Unsuitable != "":
		f.What = "the client certificate does not match the broker's certificate request: " + t.Unsuitable
		f.Do = "give the client a certificate from a CA in the broker's truststore (ssl.truststore.location there)"
	case strings.Contains(t.Err, "protocol version"):
		f.What = "the client and the listener have no version of TLS in common: " + t.Err
		f.Do = "enable TLSv1.2 or TLSv1.3 (ssl.enabled.protocols)"
	case t.Asked && !a.Client.Certificate:
		f.What = "the broker requires a client certificate, but none is configured: " + t.Err
		f.Do = "give the client a keystore with a certificate that the broker trusts (here: --tls-cert and --tls-key); ssl.client.auth=required asks for it"
	case t.Asked:
		for _, r := range clientCertAlerts {
			if strings.Contains(t.Err, r.alert) {
				f.What, f.Do = r.what+": "+t.Err, r.do
				break
			}
		}
	default:
		f.What = "the TLS handshake fails: " + t.Err
		f.Do = "see which TLS versions and ciphers the listener allows (ssl.enabled.protocols, ssl.cipher.suites), and its log"
	}
	return f
}

// certificateFindings evaluates the server certificate.
func certificateFindings(a *Answer, now time.Time) []Finding {
	t := a.TLS
	bad := Problem
	if a.Client.Insecure {
		bad = Warning // this client skips verification, but others do not
	}
	var list []Finding
	date := func(t time.Time) string { return t.UTC().Format(time.RFC3339) }
	switch {
	case !t.NotAfter.IsZero() && now.After(t.NotAfter):
		list = append(list, Finding{Severity: bad, What: "the broker's certificate expired at " + date(t.NotAfter),
			Why: "clients that verify certificates reject it", Do: "renew the certificate; if the date is wrong, check this machine's clock"})
	case now.Before(t.NotBefore):
		list = append(list, Finding{Severity: bad, What: fmt.Sprintf("the broker's certificate is valid only from %s; this machine's time is %s", date(t.NotBefore), date(now)),
			Why: "clients that verify certificates reject it", Do: "check this machine's clock, and the issuer's"})
	}
	if t.NameErr != "" {
		names := strings.Join(t.Names, ", ")
		if names == "" {
			names = "no host at all"
		}
		list = append(list, Finding{Severity: bad, What: fmt.Sprintf("the broker's certificate is for %s: %s", names, t.NameErr),
			Why: "clients compare the name they connect to with the certificate's",
			Do:  "add the name to the certificate's subject alternative names, or connect by a name it has"})
	}
	if t.Trust != Trusted {
		list = append(list, trustFinding(a, bad))
	}
	if len(list) == 0 && !t.NotAfter.IsZero() {
		list = append(list, Finding{Severity: OK, What: "the broker's certificate is valid until " + date(t.NotAfter)})
	}
	return list
}

func trustFinding(a *Answer, bad Severity) Finding {
	f := Finding{Severity: bad, What: "the client does not trust its certificate: ", Why: "the client aborts the TLS handshake",
		Do: "give the client the issuing CA's certificate (ssl.truststore.location; here: --tls-ca FILE)"}
	if !a.Client.TLS {
		f.Severity, f.What, f.Why = Warning, "this machine does not trust its certificate: ", "a client without a truststore of its own rejects it"
	}
	switch a.TLS.Trust {
	case UnknownAuthority:
		f.What += "it is signed by an untrusted CA"
	case SelfSigned:
		f.What += "it is self-signed"
		f.Do = "add this certificate to the client's truststore (ssl.truststore.location; here: --tls-ca FILE), or give the broker a CA-signed certificate"
	case ExpiredAuthority:
		f.What += "a CA certificate in its chain has expired or is not valid yet"
		f.Do = "renew the CA certificate; if its dates are right, check this machine's clock"
	case NotForServers:
		f.What += "it is not valid for server authentication"
		f.Do = "reissue it with the extended key usage serverAuth"
	default:
		f.What += a.TLS.TrustErr
	}
	return f
}
