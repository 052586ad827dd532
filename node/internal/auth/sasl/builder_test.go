package sasl

import (
	"log/slog"
	"testing"

	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/internal/system/env"
)

func newTestBuilder(t *testing.T, settings ...string) *Builder {
	t.Helper()
	c, _, err := config.Load(config.Sources{Set: settings})
	if err != nil {
		t.Fatal(err)
	}
	b, err := New(Options{Config: c, Env: env.System(), Logger: slog.New(slog.DiscardHandler), Listeners: []config.Listener{{Name: "CLIENT"}}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(b.Close)
	return b
}

func TestDynamicConfigCannotReplaceTokenKeys(t *testing.T) {
	const name = "listener.name.client.oauthbearer." + jwksURL
	b := newTestBuilder(t)
	check := func(set map[string]string) error { return b.Check(config.Preview(b.o.Config, set, true)) }
	stored := map[string]string{name: "file:///stored.json"}
	if check(stored) == nil || check(map[string]string{"listener.name.client." + expectedIssuer: ""}) == nil ||
		check(map[string]string{"listener.name.client.sasl.enabled.mechanisms": "TYPO"}) == nil {
		t.Error("a new value is accepted")
	}
	if err := check(map[string]string{"listener.name.sasl.oauthbearer.sasl.jaas.config": "Module required;"}); err != nil {
		t.Errorf("another property of a listener named SASL: %v", err)
	}
	b.o.Config.SetDynamic(config.Dynamic{Broker: stored})
	if check(stored) != nil || check(nil) != nil || check(map[string]string{name: "file:///other.json"}) == nil {
		t.Error("a stored URL may only be kept or deleted")
	}
}
