package main

import (
	"context"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/cmd/streambus/internal/kube"
	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/node"
)

func TestScaleDownCountsReplicasThatACLsHide(t *testing.T) {
	cfg, _, err := config.Load(config.Sources{Set: []string{
		"node.id=1", "log.dirs=" + t.TempDir(), "listeners=PLAINTEXT://127.0.0.1:0", "cluster.listener=127.0.0.1:0", "admin.listener=",
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "allow.everyone.if.no.acl.found=true",
	}})
	if err != nil {
		t.Fatal(err)
	}
	n, err := node.Start(t.Context(), node.Options{Config: cfg, Env: env.System(), Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = n.Stop(context.Background()) })
	scaleDown := func() error {
		return checkScale(t.Context(), operations.Target{Bootstrap: []string{n.Addr()}, Timeout: 2 * time.Minute}, kube.Size{Voters: 1, Nodes: 2}, kube.Size{Voters: 1, Nodes: 1})
	}
	if err := scaleDown(); err != nil {
		t.Fatalf("empty node: %v", err)
	}
	must(t, "", "topic", "create", "orders", "-p", "1", "-b", n.Addr())
	must(t, "record\n", "produce", "orders", "-b", n.Addr())
	must(t, "", "acl", "add", "--allow-principal", "User:shop", "--topic", "orders", "--operation", "read", "-b", n.Addr())
	testwait.Until(t, "the ACL hides the topic", func() bool { return !strings.Contains(must(t, "", "topic", "list", "-b", n.Addr()), "orders") })
	if err := scaleDown(); err == nil || !strings.Contains(err.Error(), "cluster drain 1") {
		t.Errorf("node with a hidden replica: %v", err)
	}
	_, err = operations.Drain(t.Context(), operations.Target{Bootstrap: []string{n.Addr()}}, operations.DrainOptions{Node: 1})
	if err == nil || !strings.Contains(err.Error(), "cannot describe topics orders") {
		t.Errorf("drain of that node: %v", err)
	}
}
