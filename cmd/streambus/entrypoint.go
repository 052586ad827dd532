package main

import (
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"os"

	"github.com/spf13/cobra"

	"github.com/streambus/streambus/cmd/streambus/internal/container"
	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/node"
)

// newEntrypoint returns the command behind the image's /etc/kafka/docker/run.
func newEntrypoint(a *app) *cobra.Command {
	var src sourceFlags
	var layout container.Layout
	var topics container.Topics
	var printOnly bool
	c := &cobra.Command{
		Use:     "entrypoint",
		Short:   "Run a broker with the conventions of Kafka's container images",
		Example: "  /etc/kafka/docker/run --print",
		Hidden:  true,
		Args:    takes(0, 0),
	}
	src.add(c)
	f := c.Flags()
	f.BoolVar(&printOnly, "print", false, "print the translated configuration and exit")
	f.StringVar(&layout.BindHost, "image-bind-host", "127.0.0.1", "host of derived listeners")
	f.StringVar(&layout.AdvertisedHost, "image-advertised-host", "localhost", "default advertised host")
	f.StringVar(&layout.Port, "image-port", "9092", "default client port")
	f.StringVar(&layout.AdminPort, "image-admin-port", "8080", "default admin port")
	f.StringArrayVar(&layout.ConfigDirs, "image-config-dir", nil, "directory with server.properties, kafka_jaas.conf or certs/; repeatable")
	f.StringVar(&layout.SecretsDir, "image-secrets-dir", "", "directory with keystores and password files")
	f.StringVar(&layout.InitDir, "image-init-dir", "", "directory of Bitnami's initialization scripts")
	f.StringVar(&layout.DataDir, "image-data-dir", "data", "default data directory")
	f.StringVar(&layout.BitnamiVolume, "image-bitnami-volume", "", "volume of Bitnami's image")
	f.StringVar(&layout.WurstmeisterVolume, "image-wurstmeister-volume", "", "volume of wurstmeister's image")
	f.StringArrayVar(&layout.OtherDataDirs, "image-other-data-dir", nil, "data directory to use if it is a mount point; repeatable")
	f.StringVar(&layout.DockerDNS, "image-docker-dns", "", "address of Docker's embedded DNS server, which knows the container's name")
	src.translate = func(sources config.Sources) (config.Sources, []config.Warning, error) {
		mountInfo, err := os.ReadFile("/proc/self/mountinfo")
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return sources, nil, err
		}
		plan, err := container.Translate(sources, layout, string(mountInfo))
		topics = plan.Topics
		return plan.Sources, plan.Warnings, err
	}
	c.RunE = func(c *cobra.Command, _ []string) error {
		cfg, warnings, err := src.load(c)
		if err != nil {
			return err
		}
		if !printOnly {
			defer registerServer(cfg, a.stdio)()
			return a.serve(cfg, warnings, startWithTopics(startNode, topics))
		}
		for _, w := range warnings {
			a.say("warning: " + w.String())
		}
		list, err := configList(cfg.Entries(), nil, true)
		if err != nil {
			return err
		}
		return list.WriteTable(a.out)
	}
	return c
}

// startWithTopics creates topics on the *node.Node that start returns. If that fails, it stops the node.
func startWithTopics(start starter, topics container.Topics) starter {
	return func(ctx context.Context, cfg *config.Config, logger *slog.Logger) (server, error) {
		n, err := start(ctx, cfg, logger)
		if err != nil {
			return nil, err
		}
		running, cancel := context.WithCancel(ctx)
		defer cancel()
		go func() {
			_ = n.Wait() // serve reports the reason
			cancel()
		}()
		err = topics.Create(running, n.(*node.Node).Quorum(), logger)
		if err == nil || running.Err() != nil {
			return n, nil
		}
		drain, cancelDrain := context.WithTimeout(ctx, drainTimeout)
		defer cancelDrain()
		return nil, errors.Join(err, n.Stop(drain))
	}
}
