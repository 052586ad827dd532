// Package container translates the environment variables, mounted files and volumes of the Apache, Confluent, Bitnami and wurstmeister
// Kafka images into broker properties. `streambus entrypoint` drives it.
//
// A derived value never overrides a property that the user has set. A convention that affects security, data location or topic policy is
// either applied or rejected with the change that is needed. The package writes no files, and the image's paths and addresses come from the
// entry point script, docker/files/etc/kafka/docker/run. Read translate.go first.
package container

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/streambus/streambus/internal/config"
)

// Layout holds the paths and default addresses of the image.
type Layout struct {
	BindHost       string
	AdvertisedHost string
	Port           string
	AdminPort      string

	ConfigDirs []string // searched in order for server.properties, kafka_jaas.conf and certs/
	SecretsDir string
	InitDir    string // Bitnami's initialization scripts

	DataDir            string   // the default, which the image declares as a VOLUME
	BitnamiVolume      string   // the data is in kafka/data
	WurstmeisterVolume string   // the data is in kafka-logs-HOSTNAME
	OtherDataDirs      []string // used if they are mount points

	DockerDNS string // host:port of Docker's embedded DNS server; empty if the container has none
}

// Plan is the result of a translation.
type Plan struct {
	Sources  config.Sources
	Topics   Topics
	Warnings []config.Warning
}

// translation is the state of Translate.
type translation struct {
	Plan
	layout    Layout
	mounts    []mount
	env       map[string]string          // the environment
	variables map[string]config.Variable // by property, including derived ones
	file      map[string]string          // properties below the variables in precedence
	flags     map[string]string          // properties above them
	bitnami   bool                       // the environment uses Bitnami's names
}

// Translate completes the sources of a broker's configuration. mountInfo is the content of /proc/self/mountinfo. It runs the shell
// commands in variables such as HOSTNAME_COMMAND.
func Translate(sources config.Sources, layout Layout, mountInfo string) (Plan, error) {
	t := &translation{
		Plan: Plan{Sources: sources}, layout: layout, mounts: parseMounts(mountInfo),
		env: pairs(sources.Environ), flags: pairs(sources.Set), variables: map[string]config.Variable{},
	}
	maps.Copy(t.flags, sources.Flags)
	if dir := t.env["KAFKA_MOUNTED_CONF_DIR"]; dir != "" {
		t.layout.ConfigDirs = append([]string{dir}, layout.ConfigDirs...)
	}
	for _, step := range []func() error{
		t.rejectInitScripts, t.readServerProperties, t.readSecretVariables, t.runCommands, t.readVariables,
		t.deriveListeners, t.deriveVoters, t.chooseDataDir,
	} {
		if err := step(); err != nil {
			return Plan{}, err
		}
	}
	// These steps are independent, so one start reports the changes that all of them need.
	if err := errors.Join(t.checkQuorum(), t.parseTopics(), t.checkJAASFile(), t.readSecretsDir(), t.applyParsed()); err != nil {
		return Plan{}, err
	}
	t.Sources = t.sources()
	return t.Plan, nil
}

// applyParsed runs the steps that need parsed properties.
func (t *translation) applyParsed() error {
	cfg, _, err := config.Load(t.sources())
	if err != nil {
		return err
	}
	return errors.Join(t.deriveClusterListener(cfg), t.checkDataDirs(cfg), t.secureListeners(cfg))
}

func pairs(list []string) map[string]string {
	m := make(map[string]string, len(list))
	for _, pair := range list {
		key, value, _ := strings.Cut(pair, "=")
		m[strings.TrimSpace(key)] = value
	}
	return m
}

func (t *translation) sources() config.Sources {
	s := t.Sources
	s.Variables = []config.Variable{}
	for _, key := range slices.Sorted(maps.Keys(t.variables)) {
		s.Variables = append(s.Variables, t.variables[key])
	}
	return s
}

// lookup returns a property's text from the source with the highest precedence.
func (t *translation) lookup(key string) (string, bool) {
	if value, ok := t.flags[key]; ok {
		return value, true
	}
	if v, ok := t.variables[key]; ok {
		return v.Value, true
	}
	value, ok := t.file[key]
	return value, ok
}

func (t *translation) get(key string) string {
	value, _ := t.lookup(key)
	return strings.TrimSpace(value)
}

// imageDefault is the source of values that no variable gave.
const imageDefault = "image default"

func (t *translation) set(key, value, source string) {
	t.variables[key] = config.Variable{Name: source, Key: key, Value: value}
}

// derive sets a property that is unset or empty. It ignores an empty value.
func (t *translation) derive(key, value, source string) {
	if value != "" && t.get(key) == "" {
		t.set(key, value, source)
	}
}

func (t *translation) warn(name, text string) {
	t.Warnings = append(t.Warnings, config.Warning{Key: name, Text: text})
}

// findConfig returns the path of a mounted configuration file, or "". An inaccessible path counts as found, so that reading it fails.
func (t *translation) findConfig(name string) string {
	for _, dir := range t.layout.ConfigDirs {
		if path := filepath.Join(dir, name); !missing(path) {
			return path
		}
	}
	return ""
}

func missing(path string) bool {
	_, err := os.Lstat(path)
	return errors.Is(err, fs.ErrNotExist)
}

func (t *translation) readServerProperties() (err error) {
	if path := t.findConfig("server.properties"); path != "" && t.Sources.FileName == "" {
		data, err := os.ReadFile(path)
		if err != nil {
			return fmt.Errorf("%w: make it a file that UID %d can read", err, os.Getuid())
		}
		t.Sources.File = string(data)
		t.Sources.FileName = path
	}
	t.file, err = config.ParseProperties(t.Sources.File, t.Sources.FileName)
	return err
}

var errEmptyFile = errors.New("the file is empty")

// readText returns the text of a file that a variable names, without its final line break. An empty file is an error.
func readText(variable, path string) (string, error) {
	data, err := os.ReadFile(path)
	if err != nil {
		return "", fmt.Errorf("%s: %w", variable, err)
	}
	text, reason := config.Text(string(data))
	if reason != "" {
		return "", fmt.Errorf("%s: %s %s", variable, path, reason)
	}
	if text = strings.TrimRight(text, "\r\n"); text == "" {
		return "", fmt.Errorf("%s: %s: %w", variable, path, errEmptyFile)
	}
	return text, nil
}
