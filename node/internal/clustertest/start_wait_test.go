package clustertest

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"testing"

	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/node"
)

// withoutQuorum returns the environment and the settings of a node that cannot reach its cluster.
func withoutQuorum(t *testing.T) (env.Env, []string) {
	seed := clusterAddr(t, startNode(t, env.NewMem()))
	wall := &firewall{Net: bubble.Net(t)}
	wall.rules.Store(seed, false)
	e := bubble.Env(t)
	e.FS = env.NewMem()
	e.Net = wall
	return e, []string{"node.id=2", "controller.quorum.bootstrap.servers=" + seed}
}

func TestStartEndsAtTheConfiguredLimit(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		for _, property := range []string{"server.max.startup.time.ms", "initial.broker.registration.timeout.ms"} {
			e, settings := withoutQuorum(t)
			_, err := tryNodeIn(t, e, append(settings, property+"=300")...)
			if err == nil || !strings.Contains(err.Error(), property+" (300ms) has expired") || strings.Contains(err.Error(), "cluster recover") {
				t.Errorf("%s: %v", property, err)
			}
		}
	})
}

func TestWaitingNodeReportsReasonAndStopsOnRequest(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		e, settings := withoutQuorum(t)
		spy := listenSpy{e.Net, make(chan string, 1)}
		e.Net = spy
		cfg, _, err := config.Load(config.Sources{Set: append(settings,
			"log.dirs=data", "listeners=PLAINTEXT://127.0.0.1:0", "cluster.listener=127.0.0.1:0", "admin.listener=127.0.0.1:0")})
		if err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		ended := make(chan error, 1)
		go func() {
			_, err := startWith(ctx, node.Options{Config: cfg, Env: e, Logger: slog.New(slog.DiscardHandler)})
			ended <- err
		}()
		o := onCall{apiUser: apiUser{t: t, address: <-spy.first}}
		o.probes("/readyz", false, "starting: waiting for the metadata quorum: this node has not joined a cluster")
		cancel()
		if err := <-ended; !errors.Is(err, context.Canceled) {
			t.Errorf("Start returned %v", err)
		}
	})
}
