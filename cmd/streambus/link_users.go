package main

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/text/textfile"
	"github.com/streambus/streambus/migration/kafkaimport"
	"github.com/streambus/streambus/migration/kafkaimport/disk"
	"github.com/streambus/streambus/security"
)

func newLinkUsers(a *app) *cobra.Command {
	c := &cobra.Command{
		Use:   "users PATH",
		Short: "Import SCRAM credentials from Apache Kafka",
		Long: `No Kafka API returns SCRAM credentials, so a link can't copy them. This command reads them from PATH, without changing it:

  KRaft      the __cluster_metadata-0 directory of a running Kafka node, or a fresh copy of it
  ZooKeeper  a file with the output of: kafka-configs --zookeeper HOST --describe --entity-type users
             Its modification time counts as its age, so do not use a new copy of old output.

Run it after "link create", and again within the hour before the switch. It then also replaces and removes the credentials that it has
imported. A .checkpoint file without the log beside it is accepted, but may be out of date.`,
		Example:           `  streambus link users /var/lib/kafka/data/__cluster_metadata-0`,
		ValidArgsFunction: cobra.FixedCompletions(nil, cobra.ShellCompDirectiveDefault),
	}
	r := &operations.LinkRequest{}
	c.Flags().BoolVar(&r.Force, "replace", false, "also overwrite credentials that were set in this cluster")
	return a.changeLink(c, r, func() error {
		users, asOf, err := readKafkaUsers(r.Name)
		if err != nil {
			return fmt.Errorf("%s: %w", r.Name, err)
		}
		r.UsersAsOf = asOf
		for u, keys := range users {
			r.Users = append(r.Users, operations.LinkUser{
				Name: u.Name, Mechanism: int8(u.Mechanism), Iterations: keys.Iterations,
				Salt: keys.Salt, StoredKey: []byte(keys.StoredKey.Reveal()), ServerKey: []byte(keys.ServerKey.Reveal()),
			})
		}
		return nil
	})
}

// readKafkaUsers returns the credentials at a path, and the time at which they were current (see operations.LinkRequest.UsersAsOf).
func readKafkaUsers(path string) (users map[controller.ScramUser]security.ScramCredential, asOf int64, err error) {
	info, err := os.Stat(path)
	if err != nil {
		return nil, 0, err
	}
	dir := path
	if _, _, isSnapshot := kafkaimport.ParseSnapshotName(info.Name()); isSnapshot {
		dir = filepath.Dir(path)
	}
	err = checkHasSegment(dir)
	if err == nil {
		m, err := disk.ReadMetadata(env.NewOSFS(), dir)
		if err != nil {
			return nil, 0, err
		}
		return m.Users(), max(0, int64(m.Written)), nil // by default, a running Kafka appends twice a second
	}
	if info.IsDir() {
		return nil, 0, err
	}
	data, err := os.ReadFile(path)
	if err != nil {
		return nil, 0, err
	}
	if bytes.HasPrefix(data, make([]byte, 8)) { // the first offset of a snapshot
		m, err := kafkaimport.ReadMetadataSnapshot(data)
		if err != nil {
			return nil, 0, err
		}
		return m.Users(), 0, nil
	}
	text, err := textfile.Decode(data)
	if err == nil {
		users, err = kafkaimport.ReadDescribedUsers(string(text))
	}
	return users, info.ModTime().UnixMilli(), err
}

func checkHasSegment(dir string) error {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return err
	}
	for _, entry := range entries {
		if _, suffix, ok := kafkaimport.ParseFileName(entry.Name()); ok && suffix == ".log" {
			return nil
		}
	}
	return errors.New("the directory has no log segment: name Kafka's __cluster_metadata-0")
}
