package main

import (
	"context"
	"log/slog"

	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/node"
)

// startNode starts a node on the machine as it is.
func startNode(ctx context.Context, cfg *config.Config, logger *slog.Logger) (server, error) {
	n, err := node.Start(ctx, node.Options{Config: cfg, Env: env.System(), Logger: logger, SetMemoryLimit: true, Version: readVersion().short()})
	if err != nil {
		return nil, err
	}
	go env.UseHugePages(ctx)
	return n, nil
}
