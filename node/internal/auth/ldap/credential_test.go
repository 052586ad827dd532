package ldap

import (
	"errors"
	"log/slog"
	"net/url"
	"testing"
	"time"

	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/security"
)

func TestGraceAppliesToARecheckThatWaitsForOthers(t *testing.T) {
	for grace, want := range map[time.Duration]time.Duration{0: 7 * time.Second, time.Minute: time.Minute} {
		testwait.Bubble(t, func(t *testing.T) {
			d := New(Options{
				Servers: Servers{URLs: []*url.URL{{Host: "127.0.0.1:1"}}, Timeout: 3 * time.Second}, OutageGrace: grace,
				CheckName: func(string) error { return nil }, Env: env.System(), Logger: slog.New(slog.DiscardHandler),
			})
			for i := range maxRechecks {
				defer d.admission.admitRecheck(string(rune('a' + i)))()
			}
			defer d.Close() // first, so that the recheck does not connect
			began := time.Now()
			c := &credential{directory: d, user: "alice", password: config.NewSecret("secret"), verifiedUntil: began, due: began}
			for c.Check(time.Now()) == nil && time.Since(began) < time.Hour {
				time.Sleep(time.Second)
			}
			if err := c.Check(time.Now()); !errors.Is(err, security.ErrProviderUnavailable) || time.Since(began) != want {
				t.Errorf("grace %v: %v after %v, want it to end after %v", grace, err, time.Since(began), want)
			}
		})
	}
}
