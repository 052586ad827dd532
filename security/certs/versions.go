package certs

import (
	"crypto/tls"
	"fmt"
	"slices"
	"strings"

	"github.com/streambus/streambus/internal/config"
)

// protocols are Java's names of TLS versions. Those with 0 are known, but disabled in Java as in Go.
var protocols = map[string]uint16{
	"TLSv1.3": tls.VersionTLS13, "TLSv1.2": tls.VersionTLS12, "TLSv1.1": 0, "TLSv1": 0, "SSLv3": 0, "SSLv2Hello": 0,
}

// offer is what a listener speaks.
type offer struct {
	min, max uint16
	suites   []uint16 // of TLS 1.2; nil: Go's choice. Go lets nobody choose among those of 1.3
	notes    []string // what is different from what was asked for
}

// readOffer reads ssl.protocol, ssl.enabled.protocols and ssl.cipher.suites.
func readOffer(v config.View) (offer, error) {
	const enabled, protocol, ciphers = "ssl.enabled.protocols", "ssl.protocol", "ssl.cipher.suites"
	if name := v.String(protocol); name != "TLS" && name != "SSL" {
		if _, ok := protocols[name]; !ok {
			return offer{}, v.Error(protocol, "it must be TLSv1.3 or TLSv1.2")
		}
	}
	o := offer{}
	for _, name := range v.List(enabled) {
		version, ok := protocols[name]
		switch {
		case !ok:
			return o, v.Error(enabled, name+" is not a TLS version")
		case version == 0:
			o.notes = append(o.notes, name+" is too old and is not offered")
			continue
		case o.min == 0:
			o.min, o.max = version, version
		}
		o.min, o.max = min(o.min, version), max(o.max, version)
	}
	if o.min == 0 {
		if len(v.List(enabled)) > 0 {
			return o, v.Error(enabled, "it must include TLSv1.2 or TLSv1.3")
		}
		o.min, o.max = tls.VersionTLS12, tls.VersionTLS13
	}
	if names := v.List(ciphers); len(names) > 0 && !o.choose(names) {
		return o, v.Error(ciphers, "none of them can be used with "+strings.Join(v.List(enabled), " or "))
	}
	return o, nil
}

// choose limits the offer to cipher suites by Java's names. A version none of whose suites is named is not offered, as in Java. It returns
// false if nothing is left.
func (o *offer) choose(names []string) bool {
	known := slices.Concat(tls.CipherSuites(), tls.InsecureCipherSuites())
	chosen13 := 0
	var unknown []string
	for _, name := range names {
		i := slices.IndexFunc(known, func(s *tls.CipherSuite) bool { return s.Name == strings.Replace(name, "SSL_", "TLS_", 1) })
		switch {
		case i < 0 || strings.Contains(name, "RC4") || strings.Contains(name, "3DES"):
			unknown = append(unknown, name)
		case slices.Contains(known[i].SupportedVersions, tls.VersionTLS13):
			chosen13++
		default:
			o.suites = append(o.suites, known[i].ID)
		}
	}
	if len(unknown) > 0 {
		o.notes = append(o.notes, "not offered, because Go's TLS does not support them: "+strings.Join(unknown, ", "))
	}
	if chosen13 == 0 {
		o.max = min(o.max, tls.VersionTLS12)
	}
	if len(o.suites) == 0 {
		o.min = max(o.min, tls.VersionTLS13)
	}
	if all := 3; o.max == tls.VersionTLS13 && chosen13 < all {
		o.notes = append(o.notes, fmt.Sprintf("all %d TLS 1.3 cipher suites are enabled, because Go does not allow selecting them", all))
	}
	return o.min <= o.max
}
