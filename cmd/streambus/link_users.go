package main

import (
	"fmt"
	"os"

	"github.com/spf13/cobra"

	"github.com/streambus/streambus/cli"
	"github.com/streambus/streambus/takeover"
)

func newLinkUsers(a *app) *cobra.Command {
	c := &cobra.Command{
		Use:   "users PATH",
		Short: "Import SCRAM credentials from Apache Kafka",
		Long: `No Kafka API returns SCRAM credentials, so a link can't copy them. This command reads them from a Kafka metadata snapshot.
PATH is the newest .checkpoint file in a Kafka node's __cluster_metadata-0 directory. The file is not modified.`,
		Example:           `  streambus link users 00000000000000007228-0000000001.checkpoint`,
		ValidArgsFunction: cobra.FixedCompletions(nil, cobra.ShellCompDirectiveDefault),
	}
	r := &cli.LinkRequest{}
	c.Flags().BoolVar(&r.Force, "replace", false, "overwrite existing credentials")
	return a.changeLink(c, r, func() error {
		m, err := readKafkaMetadata(r.Name)
		if err != nil {
			return fmt.Errorf("%s: %w", r.Name, err)
		}
		for u, keys := range m.Users() {
			r.Users = append(r.Users, cli.LinkUser{
				Name: u.Name, Mechanism: int8(u.Mechanism), Iterations: keys.Iterations,
				Salt: keys.Salt, StoredKey: []byte(keys.StoredKey.Reveal()), ServerKey: []byte(keys.ServerKey.Reveal()),
			})
		}
		return nil
	})
}

func readKafkaMetadata(path string) (*takeover.Metadata, error) {
	data, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	return takeover.ReadMetadataSnapshot(data)
}
