package main

import (
	"context"
	"log/slog"
	"maps"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/streambus/streambus/cmd/streambus/internal/container"
	"github.com/streambus/streambus/internal/config"
)

// composeFile is a file in testdata/compose. If it does not start unchanged, every service must fail with Error, and start with the
// variables in Fix.
type composeFile struct {
	Error    string            `yaml:"x-error"`
	Fix      map[string]string `yaml:"x-fix"`
	Services map[string]composeService
}

type composeService struct {
	Environment map[string]string
	Volumes     []string
}

func TestComposeFiles(t *testing.T) {
	paths, err := filepath.Glob("testdata/compose/*.yml")
	if err != nil || len(paths) == 0 {
		t.Fatalf("no Compose files: %v", err)
	}
	for _, path := range paths {
		var file composeFile
		if err := yaml.Unmarshal([]byte(fileText(t, path)), &file); err != nil || len(file.Services) == 0 {
			t.Fatalf("%s has no services: %v", path, err)
		}
		t.Run(filepath.Base(path), file.check)
	}
}

func fileText(t *testing.T, path string) string {
	t.Helper()
	data, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(data)
}

func (f composeFile) check(t *testing.T) {
	if f.Error != "" {
		for name, err := range f.up(t, nil) {
			if err == nil || !strings.Contains(err.Error(), f.Error) {
				t.Errorf("%s: got error %v, want %q", name, err, f.Error)
			}
		}
	}
	for name, err := range f.up(t, f.Fix) {
		if err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// up starts a node for each service, with additional variables, and returns the outcomes. The nodes run until the test ends.
func (f composeFile) up(t *testing.T, more map[string]string) map[string]error {
	secrets := t.TempDir()
	must(t, "", "cert", "create-ca", "--dir", secrets)
	must(t, "", "cert", "create", "node", "--host", "127.0.0.1", "--dir", secrets)
	network := &composeNetwork{t: t, services: f.Services, listeners: map[string]net.Listener{}}
	outcomes, configs := map[string]error{}, map[string]*config.Config{}
	for name, s := range f.Services {
		sources, err := s.translate(t, name, secrets, more)
		if err == nil {
			configs[name], err = network.load(name, sources)
		}
		outcomes[name] = err
	}
	for _, l := range network.listeners {
		_ = l.Close()
	}
	var starts sync.WaitGroup
	var mu sync.Mutex
	for name, cfg := range configs {
		if cfg == nil {
			continue
		}
		starts.Go(func() {
			err := startComposeNode(t, cfg)
			mu.Lock()
			defer mu.Unlock()
			outcomes[name] = err
		})
	}
	starts.Wait()
	return outcomes
}

// startComposeNode returns once the node has started. It fails if the node has not joined its quorum in time.
func startComposeNode(t *testing.T, cfg *config.Config) error {
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	t.Cleanup(cancel)
	n, err := startNode(ctx, cfg, slog.New(slog.DiscardHandler))
	if err == nil {
		t.Cleanup(func() { _ = n.Stop(ctx) })
	}
	return err
}

// translate does what the image's entry point does, with the container's file system below a temporary directory.
func (s composeService) translate(t *testing.T, name, secrets string, more map[string]string) (config.Sources, error) {
	root := t.TempDir()
	mount := func(source, path string) string {
		if err := os.MkdirAll(root+path, 0o700); err != nil {
			t.Fatal(err)
		}
		return "2 1 8:1 /volumes/" + source + "/_data " + root + path + " rw - ext4 /dev/sda1 rw\n"
	}
	mounts := mount(strings.Repeat("0f", 32), "/var/lib/kafka/data") // anonymous
	for _, volume := range s.Volumes {
		source, path, _ := strings.Cut(volume, ":")
		mounts += mount(source, path)
	}
	variables := map[string]string{}
	maps.Copy(variables, s.Environment)
	maps.Copy(variables, more)
	var environ []string
	for key, value := range variables {
		environ = append(environ, key+"="+strings.ReplaceAll(value, "/etc/kafka/secrets", secrets))
	}
	plan, err := container.Translate(config.Sources{Environ: environ, Hostname: name, ReadFile: os.ReadFile}, container.Layout{
		BindHost: "0.0.0.0", AdvertisedHost: "localhost", Port: "9092", AdminPort: "8080", SecretsDir: secrets,
		DataDir: root + "/var/lib/kafka/data", BitnamiVolume: root + "/bitnami", WurstmeisterVolume: root + "/kafka",
	}, mounts)
	return plan.Sources, err
}

// composeNetwork stands in for the containers' network: each port of each service is a free port of 127.0.0.1.
type composeNetwork struct {
	t         *testing.T
	services  map[string]composeService
	listeners map[string]net.Listener // by service:port; they reserve the ports
}

var hostAndPort = regexp.MustCompile(`[\w.-]*:\d+`)

// load returns the configuration of a service, with all addresses replaced.
func (n *composeNetwork) load(service string, sources config.Sources) (*config.Config, error) {
	cfg, _, err := config.Load(sources)
	if err != nil {
		return nil, err
	}
	sources.Flags = map[string]string{"log.flush.policy": "never"}
	cluster, err := cfg.ClusterListener()
	if err != nil {
		return nil, err
	}
	keys := []string{"listeners", "advertised.listeners", "admin.listener", "controller.quorum.voters", "cluster.advertised.listener"}
	if cluster.Name == "CLUSTER" { // not one of listeners
		keys = append(keys, "cluster.listener")
	}
	for _, e := range cfg.Entries() {
		if slices.Contains(keys, e.Name) && e.Value != "" {
			sources.Flags[e.Name] = hostAndPort.ReplaceAllStringFunc(e.Value, func(address string) string { return n.local(service, address) })
		}
	}
	cfg, _, err = config.Load(sources)
	return cfg, err
}

// local returns the address that stands for one in a service's configuration. A host that is no service is the service itself.
func (n *composeNetwork) local(service, address string) string {
	host, port, _ := strings.Cut(address, ":")
	if _, ok := n.services[host]; !ok {
		address = service + ":" + port
	}
	if n.listeners[address] == nil {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			n.t.Fatal(err)
		}
		n.listeners[address] = l
	}
	return n.listeners[address].Addr().String()
}
