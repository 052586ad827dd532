package kerberos

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"time"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/text/textfile"
)

const (
	defaultConfigFile = "/etc/krb5.conf"
	defaultClockSkew  = 5 * time.Minute
	maxConfigFiles    = 256 // ends include cycles
)

// Config is what StreamBus uses of krb5.conf. gokrb5's parser ignores includes and rejects values that current distributions ship with,
// so it is given only the result of ClientText.
type Config struct {
	defaults map[string]string   // [libdefaults]; the first value of a key counts
	sections map[string][]string // the lines of the other sections
	files    int
}

// ReadConfig reads a colon-separated list of files. An empty list means those in KRB5_CONFIG, else /etc/krb5.conf if that exists.
func ReadConfig(files env.FS, paths string) (*Config, error) {
	c := &Config{defaults: map[string]string{}, sections: map[string][]string{}}
	if paths = cmp.Or(paths, os.Getenv("KRB5_CONFIG")); paths == "" {
		if _, err := files.Size(defaultConfigFile); errors.Is(err, fs.ErrNotExist) {
			return c, nil
		}
	}
	for _, path := range filepath.SplitList(cmp.Or(paths, defaultConfigFile)) {
		if err := c.read(files, path); err != nil {
			return nil, err
		}
	}
	return c, nil
}

func (c *Config) read(files env.FS, path string) error {
	if c.files++; c.files > maxConfigFiles {
		return fmt.Errorf("%s: more than %d included files; check for an include cycle", path, maxConfigFiles)
	}
	text, err := textfile.Read(files.ReadFile, path)
	if err != nil {
		return err
	}
	section := ""
	depth := 0 // of braces in [libdefaults], which enclose the values for one realm
	for line := range strings.Lines(string(text)) {
		line = strings.TrimSpace(line)
		if line == "" || line[0] == '#' || line[0] == ';' {
			continue
		}
		word := strings.Fields(line)[0]
		switch argument := strings.TrimSpace(line[len(word):]); {
		case word == "include":
			err = c.read(files, argument)
		case word == "includedir":
			err = c.readDir(files, argument)
		case line[0] == '[':
			section, _, _ = strings.Cut(line[1:], "]")
		case section != "libdefaults":
			c.sections[section] = append(c.sections[section], line)
		case strings.HasSuffix(line, "{"):
			depth++
		case line[0] == '}':
			depth--
		case depth == 0:
			key, value, _ := strings.Cut(line, "=")
			key = strings.TrimSpace(key)
			c.defaults[key] = cmp.Or(c.defaults[key], strings.Trim(value, " \t\""))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// includedName matches the files that includedir reads: not those that editors and package managers leave behind.
var includedName = regexp.MustCompile(`^([\w-]+|[^.].*\.conf)$`)

func (c *Config) readDir(files env.FS, dir string) error {
	names, err := files.List(dir)
	if err != nil {
		return err
	}
	for _, name := range names {
		if !includedName.MatchString(name) {
			continue
		}
		if err := c.read(files, filepath.Join(dir, name)); err != nil {
			return err
		}
	}
	return nil
}

// DefaultRealm returns default_realm, or "".
func (c *Config) DefaultRealm() string { return c.defaults["default_realm"] }

// DefaultTicketCache returns default_ccache_name, or "".
func (c *Config) DefaultTicketCache() string { return c.defaults["default_ccache_name"] }

// ClockSkew returns clockskew: how far the clocks of client and broker may differ.
func (c *Config) ClockSkew() (time.Duration, error) {
	text := c.defaults["clockskew"]
	if text == "" {
		return defaultClockSkew, nil
	}
	skew, err := time.ParseDuration(text)
	if err != nil {
		skew, err = time.ParseDuration(text + "s")
	}
	if err != nil || skew <= 0 {
		return 0, fmt.Errorf("clockskew in krb5.conf must be a positive number of seconds, not %q", text)
	}
	return skew, nil
}

// ClientText returns a self-contained krb5.conf with the settings by which a client finds its KDCs.
func (c *Config) ClientText() string {
	lines := []string{"[libdefaults]"}
	for _, key := range []string{"default_realm", "dns_lookup_kdc", "udp_preference_limit"} {
		if value := c.defaults[key]; value != "" {
			lines = append(lines, key+" = "+value)
		}
	}
	for _, section := range []string{"realms", "domain_realm"} {
		lines = append(lines, "["+section+"]")
		lines = append(lines, c.sections[section]...)
	}
	return strings.Join(lines, "\n") + "\n"
}
