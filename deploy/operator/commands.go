package main

import (
	"context"
	"errors"
	"flag"
	"log/slog"
	"net/http"
	"os"
	"strings"
	"sync/atomic"
	"time"

	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/config"

	"github.com/streambus/streambus/deploy/operator/internal/nodes"
)

// prepare is the chart's hook before an upgrade or a rollback.
func prepare(ctx context.Context, fs *flag.FlagSet, args []string) error {
	replicas := fs.Int("replicas", 0, "replicas of the brokers' StatefulSet in the new revision")
	controllers := fs.String("controllers", "", "StatefulSet of the dedicated controllers")
	var r release
	if err := r.parse(fs, args); err != nil {
		return err
	}
	if *replicas < 1 {
		return errors.New("--replicas must be at least 1")
	}
	objects, err := r.connect()
	if err != nil {
		return err
	}
	return objects.Prepare(ctx, int32(*replicas), *controllers, os.Stdout)
}

// wait replaces `kubectl rollout status`, which does not support the update strategy OnDelete.
func wait(ctx context.Context, fs *flag.FlagSet, args []string) error {
	timeout := fs.Duration("timeout", time.Hour, "fail after this time")
	var r release
	if err := r.parse(fs, args); err != nil {
		return err
	}
	objects, err := r.connect()
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, *timeout)
	defer cancel()
	return objects.Wait(ctx, os.Stdout)
}

// status serves a readiness probe that follows the rollout. Helm, Argo CD and Flux consider a StatefulSet with OnDelete healthy whatever the
// revision of its pods, but they wait for the Deployment that runs this command.
func status(ctx context.Context, fs *flag.FlagSet, args []string) error {
	checksums := fs.String("checksums", "", "checksums of the pod templates of the brokers and the dedicated controllers, separated by a comma")
	var r release
	if err := r.parse(fs, args); err != nil {
		return err
	}
	objects, err := r.connect()
	if err != nil {
		return err
	}
	var last atomic.Value
	server := &http.Server{Addr: probeAddress, ReadHeaderTimeout: 10 * time.Second}
	server.Handler = http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		state := "complete"
		if err := objects.CheckRollout(req.Context(), strings.Split(*checksums, ",")); err != nil {
			state = err.Error()
			w.WriteHeader(http.StatusServiceUnavailable)
		}
		if last.Swap(state) != state {
			slog.Info("rollout state changed", "state", state)
		}
	})
	defer context.AfterFunc(ctx, func() { _ = server.Close() })()
	if err := server.ListenAndServe(); !errors.Is(err, http.ErrServerClosed) {
		return err
	}
	return nil
}

// connect returns the release with a client that has no cache.
func (r release) connect() (nodes.Release, error) {
	api, err := config.GetConfig()
	if err != nil {
		return nodes.Release{}, err
	}
	c, err := client.New(api, client.Options{})
	return nodes.Release{Client: c, Namespace: r.namespace, Name: r.name}, err
}
