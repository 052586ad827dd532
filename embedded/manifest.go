package embedded

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/streambus/streambus/internal/system/env"
)

const (
	manifestName    = "cluster.json"
	manifestVersion = 1
)

// manifest records the shape and ports of the cluster in Options.Dir. The metadata quorum knows its voters by address, so the ports must
// outlive the process.
type manifest struct {
	Version int         `json:"version"`
	LogDirs int         `json:"logDirs"`
	Nodes   []nodePorts `json:"nodes"`
}

// nodePorts are a node's port numbers; 0 stands for any free port.
type nodePorts struct {
	Client   int `json:"client"`
	Cluster  int `json:"cluster"`
	Admin    int `json:"admin,omitempty"`
	Registry int `json:"registry,omitempty"`
}

// openDir locks Options.Dir, if there is one, and returns the ports for each node.
func (c *Cluster) openDir() ([]nodePorts, error) {
	o := c.options
	if o.Dir == "" {
		return make([]nodePorts, o.Nodes), nil
	}
	if err := os.MkdirAll(o.Dir, 0o700); err != nil {
		return nil, err
	}
	lock, err := env.NewOSFS().Lock(filepath.Join(o.Dir, "cluster.lock"))
	if err != nil {
		return nil, fmt.Errorf("locking %s: %w", o.Dir, err)
	}
	c.dirLock = lock

	path := filepath.Join(o.Dir, manifestName)
	data, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return make([]nodePorts, o.Nodes), checkUnused(o.Dir)
	}
	if err != nil {
		return nil, err
	}
	var m manifest
	switch err := json.Unmarshal(data, &m); {
	case err != nil:
		return nil, fmt.Errorf("%s is corrupt: %w", path, err)
	case m.Version != manifestVersion:
		return nil, fmt.Errorf("%s has unsupported version %d", path, m.Version)
	case len(m.Nodes) != o.Nodes || m.LogDirs != o.LogDirs:
		return nil, fmt.Errorf("%s was created with Nodes %d and LogDirs %d, not %d and %d", o.Dir, len(m.Nodes), m.LogDirs, o.Nodes, o.LogDirs)
	}
	return m.Nodes, nil
}

// checkUnused rejects a directory that has no manifest but holds the data of a server or an embedded node.
func checkUnused(dir string) error {
	for _, pattern := range []string{"meta.properties", "node-*/log-*"} {
		if found, _ := fs.Glob(os.DirFS(dir), pattern); len(found) > 0 { // the patterns are valid
			return fmt.Errorf("%s holds %s but no %s: restore that file or use another directory", dir, found[0], manifestName)
		}
	}
	return nil
}

func (c *Cluster) savePorts() error {
	if c.options.Dir == "" {
		return nil
	}
	m := manifest{Version: manifestVersion, LogDirs: c.options.LogDirs}
	for _, n := range c.nodes {
		ports := nodePorts{Client: n.clientPort.number, Cluster: n.clusterPort.number}
		if n.adminPort != nil {
			ports.Admin = n.adminPort.number
		}
		if n.registryPort != nil {
			ports.Registry = n.registryPort.number
		}
		m.Nodes = append(m.Nodes, ports)
	}
	data, err := json.MarshalIndent(m, "", "  ")
	if err != nil {
		return err
	}
	return env.NewOSFS().WriteFileAtomic(filepath.Join(c.options.Dir, manifestName), append(data, '\n'))
}
