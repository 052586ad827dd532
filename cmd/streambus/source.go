package main

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"

	"github.com/spf13/cobra"

	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/internal/text/textfile"
)

// sourceFlags has the flags of serve, which config print has, too. Each one sets a property of package config, but only if it is
// given.
type sourceFlags struct {
	file  string
	set   []string
	users []string // --add-scram

	// translate, if set, completes the sources before they are loaded.
	translate func(config.Sources) (config.Sources, []config.Warning, error)
}

// flagKeys names the property that each flag sets.
var flagKeys = []struct{ flag, key, text string }{
	{"data-dir", "log.dirs", "data directory"},
	{"node-id", "node.id", "unique node id"},
	{"listen", "listeners", "address for Kafka clients, host:port, or NAME://host:port,..."},
	{"advertise", "advertised.listeners", "address advertised to clients, host:port, or NAME://host:port,..."},
	{"cluster-listen", "cluster.listener", "listen address for traffic between nodes, host:port"},
	{"quorum", "controller.quorum.voters", "cluster listeners of the initial voters, including this node, ID@host:port,..."},
	{"join", "controller.quorum.bootstrap.servers", "cluster listeners of existing nodes to join, host:port,..."},
	{"admin-listen", "admin.listener", "address for health checks, metrics, the admin API and the console, host:port"},
	{"log-level", "log.level", "debug, info, warn or error"},
	{"log-format", "log.format", "text or json"},
}

// defaultConfig is shared by the help of several commands, which every invocation builds.
var defaultConfig = sync.OnceValues(func() (*config.Config, error) {
	defaults, _, err := config.Load(config.Sources{})
	return defaults, err
})

func (s *sourceFlags) add(c *cobra.Command) {
	f := c.Flags()
	f.StringVar(&s.file, "config", "", "Kafka server.properties file")
	f.StringArrayVar(&s.set, "set", nil, "set a property, key=value; repeatable")
	f.StringArrayVar(&s.users, "add-scram", nil, "initial user of a new cluster, SCRAM-SHA-512=[name=NAME,password=PASSWORD], or @FILE with one per line; repeatable")
	defaults, err := defaultConfig()
	for _, k := range flagKeys {
		text := k.text + " (" + k.key
		if err == nil && defaults.String(k.key) != "" {
			text += ", default " + defaults.String(k.key)
		}
		f.String(k.flag, "", text+")")
	}
	_ = c.RegisterFlagCompletionFunc("log-level", cobra.FixedCompletions([]string{"debug", "info", "warn", "error"}, cobra.ShellCompDirectiveNoFileComp))
	_ = c.RegisterFlagCompletionFunc("log-format", cobra.FixedCompletions([]string{"text", "json"}, cobra.ShellCompDirectiveNoFileComp))
}

// useFile takes the properties file from an argument.
func (s *sourceFlags) useFile(c *cobra.Command, name string) error {
	if c.Flags().Changed("config") && filepath.Clean(s.file) != filepath.Clean(name) {
		return usage(c, errors.New("FILE and --config name different files: give only one"))
	}
	if info, err := os.Stat(name); errors.Is(err, fs.ErrNotExist) || err == nil && info.IsDir() {
		if key, _, ok := strings.Cut(name, "="); ok { // the value may be a password
			return usage(c, fmt.Errorf("the argument must be a properties file: to set a property, use --set %s=VALUE", key))
		}
		return usage(c, fmt.Errorf("no properties file %q", name))
	}
	s.file = name
	return nil
}

// read collects the flags, the environment and the file.
func (s *sourceFlags) read(c *cobra.Command) (config.Sources, error) {
	users, err := s.firstUsers()
	if err != nil {
		return config.Sources{}, err
	}
	sources := config.Sources{Flags: s.flags(c), Set: s.set, Environ: os.Environ(), FileName: s.file, ReadFile: os.ReadFile}
	if s.file != "" {
		text, err := os.ReadFile(s.file)
		if err != nil {
			return sources, err
		}
		sources.File = string(text)
	}
	if users != "" {
		sources.Flags["cluster.scram.users"] = users
	}
	if name, err := os.Hostname(); err == nil {
		sources.Hostname = name
		sources.CanonicalName = func() string { return canonicalName(name) }
	}
	return sources, nil
}

// load reads all sources. A value that is not allowed is a usage error.
func (s *sourceFlags) load(c *cobra.Command) (*config.Config, []config.Warning, error) {
	sources, err := s.read(c)
	if err != nil {
		return nil, nil, err
	}
	return s.interpret(c, sources)
}

// interpret loads sources that read has returned.
func (s *sourceFlags) interpret(c *cobra.Command, sources config.Sources) (*config.Config, []config.Warning, error) {
	var err error
	var translated []config.Warning
	if s.translate != nil {
		if sources, translated, err = s.translate(sources); err != nil {
			return nil, nil, &operations.UsageError{Err: err}
		}
	}
	if err := advertise(&sources); err != nil {
		return nil, nil, usage(c, err)
	}
	cfg, warnings, err := config.Load(sources)
	if err != nil {
		return nil, warnings, &operations.UsageError{Err: err}
	}
	return cfg, append(translated, warnings...), nil
}

// firstUsers are the users of --add-scram, a line for each.
func (s *sourceFlags) firstUsers() (string, error) {
	var lines []string
	for _, u := range s.users {
		if name, ok := strings.CutPrefix(u, "@"); ok {
			text, err := textfile.Read(os.ReadFile, name)
			if err != nil {
				return "", fmt.Errorf("--add-scram: %w", err)
			}
			u = string(text)
		}
		lines = append(lines, u)
	}
	return strings.Join(lines, "\n"), nil
}

func (s *sourceFlags) flags(c *cobra.Command) map[string]string {
	given := map[string]string{}
	for _, k := range flagKeys {
		f := c.Flags().Lookup(k.flag)
		if !f.Changed {
			continue
		}
		given[k.key] = f.Value.String()
	}
	if v, ok := given["listeners"]; ok && !strings.Contains(v, "://") {
		given["listeners"] = "PLAINTEXT://" + v
	}
	return given
}

// advertise adds the name of the listener to an --advertise without one. That needs a configuration with a single listener.
func advertise(s *config.Sources) error {
	address, ok := s.Flags["advertised.listeners"]
	if !ok || strings.Contains(address, "://") {
		return nil
	}
	cfg, _, err := config.Load(*s)
	if err != nil {
		return err
	}
	listeners, err := cfg.Listeners()
	if err != nil {
		return err
	}
	if len(listeners) != 1 {
		return fmt.Errorf("there are %d listeners: specify --advertise NAME://host:port for each", len(listeners))
	}
	s.Flags["advertised.listeners"] = listeners[0].Name + "://" + address
	return nil
}
