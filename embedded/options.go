package embedded

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/streambus/streambus/internal/config"
)

// Options configure a cluster. The zero value is one silent node in memory.
type Options struct {
	// Nodes is the number of nodes, at most 9. Each is a broker and a controller. The default is 1.
	Nodes int
	// Dir holds the cluster's data and port numbers, and is created if necessary. Starting again with the same Dir resumes the cluster.
	// If Dir is empty, all data is kept in memory.
	Dir string
	// LogDirs is the number of log directories per node, at most 16. The default is 1.
	LogDirs int
	// Config holds broker properties for all nodes, as in server.properties. An unknown property is an error, and so are those that the
	// cluster sets itself: node IDs, roles, directories and addresses. The client listener is named CLIENT.
	Config map[string]string
	// Topics maps the names of topics to create to their partition counts. They get up to three replicas, or default.replication.factor.
	Topics map[string]int
	// Admin enables each node's HTTP listener: the console, the admin API and metrics.
	Admin bool
	// SchemaRegistry enables each node's schema registry listener. It implies Admin.
	SchemaRegistry bool
	// Logger receives the log of all nodes. Nil discards it.
	Logger *slog.Logger
	// Getenv supplies the OTEL_* variables that configure tracing. If it is nil there are none, because the process's belong to the host.
	Getenv func(name string) string
}

// variables adapts Options.Getenv to package node.
type variables func(name string) string

func (v variables) Getenv(name string) string {
	if v == nil {
		return ""
	}
	return v(name)
}

const (
	maxNodes   = 9
	maxLogDirs = 16
)

// managedProperties are set by the cluster, or would contradict what it sets.
var managedProperties = []string{
	"node.id", "broker.id", "process.roles", "log.dir", "log.dirs", "metadata.log.dir",
	"listeners", "advertised.listeners", "inter.broker.listener.name", "admin.listener", "schema.registry.listener",
	"cluster.listener", "cluster.advertised.listener", "controller.quorum.voters", "controller.quorum.bootstrap.servers",
}

// normalize validates the options and returns a copy with the defaults filled in.
func (o Options) normalize() (Options, error) {
	o.Nodes = cmp.Or(o.Nodes, 1)
	o.LogDirs = cmp.Or(o.LogDirs, 1)
	o.Logger = cmp.Or(o.Logger, slog.New(slog.DiscardHandler))
	o.Admin = o.Admin || o.SchemaRegistry
	o.Config = maps.Clone(o.Config)
	if o.Nodes < 1 || o.Nodes > maxNodes {
		return o, fmt.Errorf("invalid Options.Nodes %d: must be between 1 and %d", o.Nodes, maxNodes)
	}
	if o.LogDirs < 1 || o.LogDirs > maxLogDirs {
		return o, fmt.Errorf("invalid Options.LogDirs %d: must be between 1 and %d", o.LogDirs, maxLogDirs)
	}
	for _, name := range managedProperties {
		if _, ok := o.Config[name]; ok {
			return o, fmt.Errorf("property %s is managed by the embedded cluster: remove it from Options.Config", name)
		}
	}
	for name, partitions := range o.Topics {
		if partitions < 1 || partitions > math.MaxInt32 {
			return o, fmt.Errorf("topic %q: invalid partition count %d", name, partitions)
		}
	}
	if o.Dir == "" {
		return o, nil
	}
	var err error
	if o.Dir, err = filepath.Abs(o.Dir); err == nil && strings.Contains(o.Dir, ",") {
		err = fmt.Errorf("invalid Options.Dir %q: log.dirs can't hold a path with a comma", o.Dir)
	}
	return o, err
}

func (o Options) scheme(listener string) string {
	if o.Config["listener.name."+listener+".ssl.keystore.location"] != "" || o.Config["listener.name."+listener+".ssl.keystore.key"] != "" {
		return "https"
	}
	return "http"
}

// loadConfig builds the node's configuration. Each start needs a new one, because dynamic properties are applied to it.
func (n *Node) loadConfig() (*config.Config, []config.Warning, error) {
	var voters []string
	for _, voter := range n.cluster.nodes {
		if voter.isController() {
			voters = append(voters, fmt.Sprintf("%d@%s", voter.id, voter.clusterPort.addr()))
		}
	}
	properties := map[string]string{
		"node.id":                        strconv.Itoa(n.id),
		"log.dirs":                       strings.Join(n.storage.logDirs, ","),
		"listeners":                      "CLIENT://" + n.Addr(),
		"listener.security.protocol.map": "CLIENT:PLAINTEXT",
		"inter.broker.listener.name":     "CLIENT",
		"cluster.listener":               n.clusterPort.addr(),
		"controller.quorum.voters":       strings.Join(voters, ","),
		"admin.listener":                 "",
	}
	switch {
	case !n.isController():
		properties["process.roles"] = "broker"
	case !n.isBroker():
		properties["process.roles"] = "controller"
	}
	if n.adminPort != nil {
		properties["admin.listener"] = n.adminPort.addr()
	}
	if n.registryPort != nil {
		properties["schema.registry.listener"] = n.registryPort.addr()
	}
	maps.Copy(properties, n.cluster.options.Config)
	overrides := n.cluster.overrides(n.id)
	maps.Copy(properties, overrides.Config)
	for _, listener := range overrides.Listeners {
		properties["listeners"] += "," + listener
	}
	if file := properties["audit.file"]; file != "" && len(n.cluster.nodes) > 1 {
		properties["audit.file"] = fmt.Sprintf("%s.node-%d", file, n.id) // nodes would overwrite each other's lines
	}
	cfg, warnings, err := config.Load(config.Sources{Flags: properties, ReadFile: os.ReadFile})
	if err != nil {
		return nil, nil, err
	}
	// The server only warns about an unknown property, and leaves it out of the configuration.
	for _, w := range warnings {
		_, given := properties[w.Key]
		if given && !slices.ContainsFunc(cfg.Entries(), func(e config.Entry) bool { return e.Name == w.Key }) {
			text := fmt.Sprintf("unknown property %q in Options.Config", w.Key)
			if hint := config.NameHint(config.BrokerScope, w.Key); hint != "" {
				text += "; " + hint
			}
			err = errors.Join(err, errors.New(text))
		}
	}
	return cfg, warnings, err
}
