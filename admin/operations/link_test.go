package operations

import (
	"crypto/tls"
	"errors"
	"testing"
)

func TestLinkAccessNeverDropsTLS(t *testing.T) {
	target := Target{Bootstrap: []string{"source:9092"}, TLS: TLS{Enabled: true}}
	if a, err := target.LinkAccess(); err != nil || !a.TLS {
		t.Errorf("with TLS: %+v, %v", a, err)
	}
	target.TLS = TLS{}
	target.TLSForHost = func(string) *tls.Config { return &tls.Config{} }
	var usage *UsageError
	if a, err := target.LinkAccess(); !errors.As(err, &usage) {
		t.Errorf("with TLSForHost: %+v, %v", a, err)
	}
}
