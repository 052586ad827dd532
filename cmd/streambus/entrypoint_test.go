package main

import (
	"context"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/streambus/streambus/cmd/streambus/internal/container"
	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/node"
)

func TestEntrypointPrintsSourcesAndHidesPasswords(t *testing.T) {
	t.Setenv("KAFKA_CFG_LISTENERS", "SASL_PLAINTEXT://127.0.0.1:0")
	t.Setenv("KAFKA_CLIENT_PASSWORDS", "hush")
	out := must(t, "", "entrypoint", "--print", "--image-data-dir", t.TempDir())
	if !strings.Contains(out, "(KAFKA_CFG_LISTENERS)") || !strings.Contains(out, "cluster.scram.users") || strings.Contains(out, "hush") {
		t.Error(out)
	}
}

// The tests that start the image need Docker, which continuous integration lacks.
func TestEntrypointAcceptsTheArgumentsOfTheImagesScript(t *testing.T) {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "streambus"), []byte("#!/bin/sh\nprintf '%s\\n' \"$@\"\n"), 0o755); err != nil {
		t.Fatal(err)
	}
	script := exec.CommandContext(t.Context(), "bash", "../../docker/files/etc/kafka/docker/run", "--print", "--image-data-dir", dir)
	script.Env = []string{"PATH=" + dir}
	args, err := script.Output()
	if err != nil {
		t.Fatal(err)
	}
	out := must(t, "", strings.Split(strings.TrimSuffix(string(args), "\n"), "\n")...)
	if !strings.Contains(out, "localhost:9092") {
		t.Error(out)
	}
}

func TestEntrypointCreatesTopicsOnASecuredBroker(t *testing.T) {
	layout := container.Layout{DataDir: t.TempDir()}
	start := func(variables ...string) (server, error) {
		plan, err := container.Translate(config.Sources{Environ: append(variables,
			"KAFKA_CFG_LISTENERS=SASL_PLAINTEXT://127.0.0.1:0", "KAFKA_CLUSTER_LISTENER=127.0.0.1:0", "KAFKA_ADMIN_LISTENER=", "KAFKA_CLIENT_PASSWORDS=hush",
		)}, layout, "")
		if err != nil {
			t.Fatal(err)
		}
		cfg, _, err := config.Load(plan.Sources)
		if err != nil {
			t.Fatal(err)
		}
		inProcess := func(ctx context.Context, cfg *config.Config, logger *slog.Logger) (server, error) {
			return node.Start(ctx, node.Options{Config: cfg, Env: env.System(), Logger: logger})
		}
		return startWithTopics(inProcess, plan.Topics)(t.Context(), cfg, slog.New(slog.DiscardHandler))
	}
	_, err := start("KAFKA_CREATE_TOPICS=wide:1:-1", "KAFKA_DEFAULT_REPLICATION_FACTOR=3", "START_TIMEOUT=1")
	if err == nil || !strings.Contains(err.Error(), "topic wide") {
		t.Fatalf("too few brokers: %v", err)
	}
	for range 2 { // the second start finds the topic
		n, err := start("KAFKA_CREATE_TOPICS=state:2:1:compact")
		if err != nil {
			t.Fatal(err)
		}
		if got := n.(*node.Node).Quorum().Image().Config(controller.TopicConfig, "state")["cleanup.policy"]; got != "compact" {
			t.Errorf("cleanup.policy is %q", got)
		}
		if err := n.Stop(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
}
