package bench

import (
	"crypto/tls"
	"crypto/x509"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

func TestLoadsLogInOverTLS(t *testing.T) {
	s := httptest.NewUnstartedServer(nil) // it brings a certificate for 127.0.0.1 along
	s.StartTLS()
	t.Cleanup(s.Close)
	trusted := x509.NewCertPool()
	trusted.AddCert(s.Certificate())
	target, _ := fakeCluster(t, kfake.SeedTopics(2, "load"), kfake.TLS(&tls.Config{Certificates: s.TLS.Certificates}),
		kfake.EnableSASL(), kfake.Superuser("SCRAM-SHA-256", "me", "hush"))
	target.TLS = &tls.Config{RootCAs: trusted}
	target.Login = scram.Auth{User: "me", Pass: "hush"}.AsSha256Mechanism()

	if r, err := Produce(t.Context(), ProduceOptions{Target: target, BatchRecords: 10, Acks: -1, Records: 100}); err != nil || r.Records != 100 {
		t.Errorf("produce: %+v, %v", r, err)
	}
	if r, err := Consume(t.Context(), ConsumeOptions{Target: target}); err != nil || r.Records != 100 {
		t.Errorf("consume: %+v, %v", r, err)
	}
	for _, plain := range []bool{false, true} {
		r, err := patiently(100*time.Millisecond, func(d time.Duration) (*Result, error) {
			return EndToEnd(t.Context(), EndToEndOptions{Target: target, Plain: plain, Acks: -1, Rate: 200, Duration: d})
		}, hasRecords)
		if err != nil || r.Records == 0 {
			t.Errorf("end to end, plain %v: %+v, %v", plain, r, err)
		}
	}
	r, err := patiently(100*time.Millisecond, func(d time.Duration) (*Result, error) {
		return Logins(t.Context(), LoginsOptions{Target: target, Duration: d})
	}, hasRecords)
	if err != nil || r.Records == 0 || r.Errors > 0 || r.Latency.Count < r.Records { // one may end just after the others are counted
		t.Errorf("logins: %+v, %v", r, err)
	}
	r, err = Logins(t.Context(), LoginsOptions{Target: target, Connections: 7, Once: true, Duration: time.Hour})
	if err != nil || r.Records != 7 || r.Errors > 0 {
		t.Errorf("logins, once: %+v, %v", r, err)
	}
	if err := DeleteTopic(t.Context(), target); err != nil {
		t.Error(err)
	}

	target.Login = scram.Auth{User: "me", Pass: "loud"}.AsSha256Mechanism()
	if _, err := target.dial(t.Context(), target.Bootstrap[0]); err == nil {
		t.Error("logged in with a wrong password")
	}
}
