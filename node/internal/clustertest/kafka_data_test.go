package clustertest

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/log"
)

const kafkaDataError = "the data directory contains Apache Kafka data that was not imported"

const kafkaMeta = "#\n#Fri Dec 18 03:48:42 UTC 2026\nnode.id=1\ndirectory.id=erPgGkEFnbA3dtjuNMcczw\nversion=1\ncluster.id=MkU3OEVBNTcwNTJENDM2Qg\n"

// put makes files with their directories.
func put(t *testing.T, fs env.FS, files map[string]string) {
	t.Helper()
	for name, text := range files {
		if err := fs.MkdirAll(filepath.Dir(name)); err != nil {
			t.Fatal(err)
		}
		if err := fs.WriteFileAtomic(name, []byte(text)); err != nil {
			t.Fatal(err)
		}
	}
}

func TestKafkaDirectoriesAreRejectedUnmodified(t *testing.T) {
	const segment = "00000000000000000000.log"
	for name, files := range map[string]map[string]string{
		"stopped":          {"data/.kafka_cleanshutdown": "{}", "data/orders-0/" + segment: "x"},
		"killed":           {"data/recovery-point-offset-checkpoint": "0\n0\n", "data/orders-0/" + segment: "x"},
		"controller alone": {"data/__cluster_metadata-0/" + segment: "x"},
		"second directory": {"other/orders-0/" + segment: "x", "other/meta.properties": kafkaMeta},
		"ZooKeeper":        {"data/meta.properties": "version=0\nbroker.id=1\ncluster.id=MkU3OEVBNTcwNTJENDM2Qg\n"},
		"metadata apart":   {"metadata/__cluster_metadata-0/" + segment: "x"},
	} {
		bubble.Run(t, name, func(t *testing.T) {
			fs := env.NewMem()
			if _, ok := files["data/meta.properties"]; !ok {
				put(t, fs, map[string]string{"data/meta.properties": kafkaMeta})
			}
			put(t, fs, files)
			before := names(t, fs, "data")
			n, err := tryNode(t, fs, "log.dirs=data,other", "metadata.log.dir=metadata")
			if err == nil {
				stopNode(t, n)
			}
			if !strings.Contains(fmt.Sprint(err), kafkaDataError) || !strings.Contains(err.Error(), "--data-dir") {
				t.Errorf("%v", err)
			}
			if after := names(t, fs, "data"); !slices.Equal(before, after) {
				t.Errorf("there was %q, now there is %q", before, after)
			}
		})
	}
}

func names(t *testing.T, fs env.FS, dir string) []string {
	t.Helper()
	list, err := fs.List(dir)
	if err != nil {
		t.Fatal(err)
	}
	return list
}

// Files that are not Kafka's do not fail the startup, and a directory that Kafka has formatted but never used counts as
// new.
func TestDirectoriesWithOtherFilesOpen(t *testing.T) {
	for name, files := range map[string]map[string]string{
		"stray files": {"data/lost+found/x": "", "data/.DS_Store": "", "data/notes-1/todo.log": "", "data/.lock": ""},
		"formatted":   {"data/meta.properties": kafkaMeta, "data/__cluster_metadata-0/00000000000000000000-0000000000.checkpoint": "x"},
	} {
		bubble.Run(t, name, func(t *testing.T) {
			fs := env.NewMem()
			put(t, fs, files)
			n := startNode(t, fs)
			if id := n.Quorum().Image().ClusterID(); name == "formatted" && id != "MkU3OEVBNTcwNTJENDM2Qg" {
				t.Errorf("cluster id %s", id)
			}
		})
	}
}

// An operator has put Kafka's files beside those of StreamBus.
func TestUsedDirectoryOpensDespiteKafkaFiles(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		fs := env.NewMem()
		n, err := tryNode(t, fs)
		if err != nil {
			t.Fatal(err)
		}
		produce(t, client(t, n), "orders", "one")
		stopNode(t, n)
		put(t, fs, map[string]string{"data/old-0/00000000000000000000.log": "x"})
		n = startNode(t, fs)
		if got := values(t, leader(t, n, "orders", 0)); got[0] != "one" {
			t.Errorf("%v", got)
		}
	})
}

// An earlier version started there once, and left directories that keep Kafka from starting.
func TestEmptyClusterInKafkaDirectoryIsRejected(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		fs := env.NewMem()
		n, err := tryNode(t, fs)
		if err != nil {
			t.Fatal(err)
		}
		stopNode(t, n)
		put(t, fs, map[string]string{"data/orders-0/00000000000000000000.log": "x"})
		if n, err = tryNode(t, fs); err == nil {
			stopNode(t, n)
		}
		if !strings.Contains(fmt.Sprint(err), kafkaDataError) || !strings.Contains(err.Error(), "move wal, index, raft") {
			t.Errorf("%v", err)
		}
	})
}

func TestConfiguredClusterIDIsKept(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		fs := env.NewMem()
		for _, id := range []string{"MkU3OEVBNTcwNTJENDM2Qg", "any text: a=b"} {
			fs := env.NewMem()
			n, err := tryNode(t, fs, "cluster.id="+id)
			if err != nil {
				t.Fatal(err)
			}
			stopNode(t, n)
			if n = startNode(t, fs); n.Quorum().Image().ClusterID() != id || n.LogDirs[0].Directory.ClusterID() != id {
				t.Errorf("%q became %q", id, n.Quorum().Image().ClusterID())
			}
		}
		stopNode(t, startNode(t, fs, "cluster.id=one"))
		if n, err := tryNode(t, fs, "cluster.id=another"); !errors.Is(err, log.ErrOtherCluster) || !strings.Contains(err.Error(), "CLUSTER_ID") {
			t.Errorf("%v", err)
			if err == nil {
				stopNode(t, n)
			}
		}
	})
}

func TestNodeWithAnotherClusterIDDoesNotJoin(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		first := startNode(t, env.NewMem(), "cluster.id=one")
		fs := env.NewMem()
		join := "controller.quorum.bootstrap.servers=" + clusterAddr(t, first)
		n, err := tryNode(t, fs, "node.id=2", "cluster.id=another", join)
		if err == nil {
			stopNode(t, n)
		}
		if err == nil || !strings.Contains(err.Error(), "cluster another") || !strings.Contains(err.Error(), "cluster one") {
			t.Errorf("%v", err)
		}
	})
}
