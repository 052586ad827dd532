package config

import (
	"fmt"
	"path"
	"regexp"
	"slices"
	"strings"
)

// A value may refer to others: ${env:NAME}, ${file:PATH:KEY}, ${directory:PATH:FILE}. The names before the first colon are those
// in config.providers; config.providers.NAME.class says which of Kafka's providers each is, config.providers.NAME.param.X sets
// its parameters.

// providerClasses are the providers that Kafka brings along.
var providerClasses = map[string]func(*Sources, providerParams) (provider, error){
	"org.apache.kafka.common.config.provider.EnvVarConfigProvider":    newEnvProvider,
	"org.apache.kafka.common.config.provider.FileConfigProvider":      newFileProvider,
	"org.apache.kafka.common.config.provider.DirectoryConfigProvider": newDirectoryProvider,
}

// provider finds the value that a reference names. A reason says why there is none; it never contains a value.
type provider func(path, key string) (text, reason string)

// providerParams returns the setting of a provider's parameter; its key is empty if there is none.
type providerParams func(name string) setting

// reference matches as Kafka's pattern does: a provider, perhaps a path, and a key.
var reference = regexp.MustCompile(`\$\{([^}]*?):(?:([^}]*?):)?([^}]*?)\}`)

// resolve puts the values in the place of the references in settings. A reference that can't be resolved stays as it is written,
// as in Kafka, and unresolved says why. It returns the providers, for dynamic configs.
func (s *Sources) resolve(settings []setting) (map[string]provider, error) {
	find := func(key string) setting {
		i := slices.IndexFunc(settings, func(s setting) bool { return s.key == key })
		if i < 0 {
			return setting{}
		}
		return settings[i]
	}
	providers := map[string]provider{}
	for _, name := range splitList(strings.TrimSpace(find("config.providers").text)) {
		class := find("config.providers." + name + ".class")
		if class.key == "" {
			providers[name] = func(string, string) (string, string) {
				return "", "config.providers." + name + ".class is not set"
			}
			continue
		}
		create, ok := providerClasses[strings.TrimSpace(class.text)]
		if !ok {
			return nil, &Error{Key: class.key, Value: class.text, Source: class.source,
				Reason: "it must be EnvVarConfigProvider, FileConfigProvider or DirectoryConfigProvider of org.apache.kafka.common.config.provider; other Java classes can't be loaded"}
		}
		p, err := create(s, func(param string) setting { return find("config.providers." + name + ".param." + param) })
		if err != nil {
			return nil, err
		}
		providers[name] = p
	}
	for i := range settings {
		if k, known := Lookup(baseName(settings[i].key)); known && settings[i].key != "config.providers" {
			settings[i].resolve(k, providers)
		}
	}
	return providers, nil
}

func (s *setting) resolve(k *Key, providers map[string]provider) {
	written := s.text
	if k.Sensitive { // a JAAS entry may have literal passwords beside its references
		written = strings.Join(reference.FindAllString(written, -1), " ")
	}
	s.text = reference.ReplaceAllStringFunc(s.text, func(whole string) string {
		parts := reference.FindStringSubmatch(whole)
		p, ok := providers[parts[1]]
		if !ok {
			s.unresolved = fmt.Sprintf("%s is used literally, because config.providers does not list %q", whole, parts[1])
			return whole
		}
		s.written = written
		text, reason := p(parts[2], parts[3])
		if reason != "" {
			s.unresolved, s.missing = whole+" has no value: "+reason, true
			return whole
		}
		return text
	})
}

func newEnvProvider(s *Sources, param providerParams) (provider, error) {
	allowed := regexp.MustCompile("")
	if p := param("allowlist.pattern"); p.key != "" {
		var err error
		if allowed, err = regexp.Compile("^(?:" + p.text + ")$"); err != nil {
			return nil, &Error{Key: p.key, Value: p.text, Reason: "it must be a regular expression without look-around and back references", Source: p.source}
		}
	}
	return func(path, key string) (string, string) {
		if path != "" {
			return "", "an environment variable reference cannot have a path"
		}
		if !allowed.MatchString(key) {
			return "", "allowlist.pattern does not allow this variable"
		}
		for _, kv := range s.Environ {
			if name, text, _ := strings.Cut(kv, "="); name == key {
				return text, ""
			}
		}
		return "", "the environment variable is not set"
	}, nil
}

func newFileProvider(s *Sources, param providerParams) (provider, error) {
	allowed, err := allowedPaths(param)
	return func(name, key string) (string, string) {
		text, reason := s.read(name, allowed)
		if reason != "" {
			return "", reason
		}
		settings, err := parseProperties(text, name)
		if err != nil {
			return "", name + " is not a properties file"
		}
		for _, s := range slices.Backward(settings) {
			if s.key == key {
				return s.text, ""
			}
		}
		return "", name + " has no such key"
	}, err
}

func newDirectoryProvider(s *Sources, param providerParams) (provider, error) {
	allowed, err := allowedPaths(param)
	return func(dir, key string) (string, string) {
		if dir == "" || key == "" || key == ".." || strings.Contains(key, "/") {
			return "", "it must name a directory, and a file in it"
		}
		return s.read(path.Join(dir, key), allowed)
	}, err
}

// allowedPaths returns the paths below which a provider may read; nil is all.
func allowedPaths(param providerParams) ([]string, error) {
	p := param("allowed.paths")
	if p.text == "" {
		return nil, nil
	}
	paths := strings.Split(p.text, ",")
	for i, name := range paths {
		if paths[i] = path.Clean(name); !path.IsAbs(name) {
			return nil, &Error{Key: p.key, Value: p.text, Reason: "paths must be absolute", Source: p.source}
		}
	}
	return paths, nil
}

// read returns the text of a file that a provider may read.
func (s *Sources) read(name string, allowed []string) (text, reason string) {
	below := func(dir string) bool {
		return path.Clean(name) == dir || strings.HasPrefix(path.Clean(name), strings.TrimSuffix(dir, "/")+"/")
	}
	if allowed != nil && !slices.ContainsFunc(allowed, below) {
		return "", "allowed.paths does not allow " + name
	}
	if s.ReadFile == nil {
		return "", "file access is not available"
	}
	raw, err := s.ReadFile(name)
	if err != nil {
		return "", err.Error()
	}
	if text, reason = Text(string(raw)); reason != "" {
		reason = name + " " + reason
	}
	return text, reason
}
