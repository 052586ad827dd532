package main

import (
	"context"
	"errors"
	"flag"

	"sigs.k8s.io/controller-runtime/pkg/cache"
	"sigs.k8s.io/controller-runtime/pkg/client/config"
	"sigs.k8s.io/controller-runtime/pkg/healthz"
	"sigs.k8s.io/controller-runtime/pkg/manager"
	"sigs.k8s.io/controller-runtime/pkg/metrics"
	"sigs.k8s.io/controller-runtime/pkg/metrics/server"

	"github.com/streambus/streambus/deploy/operator/internal/cluster"
	"github.com/streambus/streambus/deploy/operator/internal/connection"
	"github.com/streambus/streambus/deploy/operator/internal/nodes"
	"github.com/streambus/streambus/deploy/operator/internal/resources"
)

const probeAddress = ":8081"

type runOptions struct {
	release
	connection connection.Settings
	resources  resources.Options
}

// run starts the controllers, and returns when ctx ends or the lease is lost.
func run(ctx context.Context, fs *flag.FlagSet, args []string) error {
	var o runOptions
	o.connection.AddFlags(fs)
	o.resources.AddFlags(fs)
	if err := o.parse(fs, args); err != nil {
		return err
	}
	kafka, err := o.connection.Open()
	if err != nil {
		return err
	}
	defer kafka.Close()
	mgr, err := newManager(o.release)
	if err != nil {
		return err
	}
	objects, err := o.connect()
	if err != nil {
		return err
	}
	// A second client, so that restart checks do not queue behind the requests for thousands of resources.
	admin, err := o.connection.Open()
	if err != nil {
		return err
	}
	defer admin.Close()
	o.resources.Namespace = o.namespace
	o.resources.Cluster = o.name
	watcher, err := resources.NewWatcher(mgr, admin, o.resources)
	if err != nil {
		return err
	}
	controller := &nodes.Controller{Release: objects, Cluster: cluster.New(kafka), DeletionFailure: watcher.DeletionFailure}
	if err := errors.Join(mgr.Add(watcher), mgr.Add(controller), metrics.Registry.Register(watcher), metrics.Registry.Register(controller)); err != nil {
		return err
	}
	return mgr.Start(ctx)
}

func newManager(r release) (manager.Manager, error) {
	api, err := config.GetConfig()
	if err != nil {
		return nil, err
	}
	mgr, err := manager.New(api, manager.Options{
		Cache:                         cache.Options{DefaultNamespaces: map[string]cache.Config{r.namespace: {}}},
		LeaderElection:                true,
		LeaderElectionID:              r.name + "-operator",
		LeaderElectionNamespace:       r.namespace,
		LeaderElectionReleaseOnCancel: true,
		Metrics:                       server.Options{BindAddress: ":8080"},
		HealthProbeBindAddress:        probeAddress,
	})
	if err != nil {
		return nil, err
	}
	return mgr, mgr.AddHealthzCheck("ping", healthz.Ping)
}
