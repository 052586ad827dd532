package cli

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/security/mskiam"
)

// Profile has the addresses and credentials of a cluster. The file of profiles stores it under a name.
type Profile struct {
	Bootstrap []string        `yaml:"bootstrap,flow,omitempty"`
	ClientID  string          `yaml:"client-id,omitempty"`
	TLS       operations.TLS  `yaml:"tls,omitempty"`
	SASL      operations.SASL `yaml:"sasl,omitempty"`
}

// Target converts the profile to the form that commands take.
func (p Profile) Target() operations.Target {
	return operations.Target{Bootstrap: p.Bootstrap, ClientID: p.ClientID, TLS: p.TLS, SASL: p.SASL}
}

// Profiles is the content of the file.
type Profiles struct {
	Current  string             `yaml:"current,omitempty"` // used if no profile is named
	Profiles map[string]Profile `yaml:"profiles"`
	path     string
}

// storedLogins is the file's second YAML document. Releases before 0.4.0 reject unknown fields, but read only the first document.
type storedLogins struct {
	ByProfile map[string]OIDC `yaml:"logins"`
}

// ProfilesPath returns the path of the file: named, or else $STREAMBUS_CONFIG, or else a path below $XDG_CONFIG_HOME or
// ~/.config. The second result is true for the first two, which the user has chosen.
func ProfilesPath(named string, env func(string) string) (string, bool) {
	if named != "" {
		return named, true
	}
	if p := env("STREAMBUS_CONFIG"); p != "" {
		return p, true
	}
	dir := env("XDG_CONFIG_HOME")
	if dir == "" {
		home := env("HOME")
		if home == "" {
			return "", false
		}
		dir = filepath.Join(home, ".config")
	}
	return filepath.Join(dir, "streambus", "config.yaml"), false
}

// maxProfiles limits the size of the file, in case that another one is named by mistake.
const maxProfiles = 1 << 20

// LoadProfiles reads the file. If it does not exist, there are no profiles. The warning is not empty if other users can read
// the file.
func LoadProfiles(path string) (p *Profiles, warning string, err error) {
	p = &Profiles{path: path, Profiles: map[string]Profile{}}
	f, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) || path == "" {
		return p, "", nil
	}
	if err != nil {
		return nil, "", err
	}
	defer f.Close()
	if info, err := f.Stat(); err == nil && info.Mode().Perm()&0o077 != 0 {
		warning = fmt.Sprintf("%s can be read by others (mode %04o): chmod 600 it, it may hold passwords", path, info.Mode().Perm())
	}
	text, err := io.ReadAll(io.LimitReader(f, maxProfiles+1))
	if err != nil {
		return nil, "", err
	}
	if len(text) > maxProfiles {
		return nil, "", fmt.Errorf("%s: larger than %s, not a profile file", path, operations.FormatBytes(maxProfiles))
	}
	dec := yaml.NewDecoder(bytes.NewReader(text))
	dec.KnownFields(true)
	var logins storedLogins
	if err = dec.Decode(p); err == nil {
		dec.KnownFields(false)
		err = dec.Decode(&logins)
	}
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, "", &operations.UsageError{Err: fmt.Errorf("%s: %w", path, err)}
	}
	if p.Profiles == nil {
		p.Profiles = map[string]Profile{}
	}
	for name, profile := range p.Profiles {
		if login := logins.ByProfile[name]; login.Issuer != "" {
			login.file = path
			login.profile = name
			profile.SASL.OIDC = login
			p.Profiles[name] = profile
		}
	}
	return p, warning, nil
}

// Save replaces the file. Only its owner can read the new one.
func (p *Profiles) Save() error {
	if p.path == "" {
		return operations.Usagef("cannot locate the profile file: specify --config-file")
	}
	if err := os.MkdirAll(filepath.Dir(p.path), 0o700); err != nil {
		return err
	}
	var buf bytes.Buffer
	if err := p.encode(&buf); err != nil {
		return err
	}
	f, err := os.CreateTemp(filepath.Dir(p.path), ".config-*") // has mode 0600
	if err != nil {
		return err
	}
	_, err = f.Write(buf.Bytes())
	err = errors.Join(err, f.Sync(), f.Close())
	if err == nil {
		err = os.Rename(f.Name(), p.path)
	}
	if err != nil {
		_ = os.Remove(f.Name())
	}
	return err
}

func (p *Profiles) encode(w io.Writer) error {
	logins := storedLogins{map[string]OIDC{}}
	for name, profile := range p.Profiles {
		if login := StoredOIDC(profile.SASL); login.Issuer != "" {
			logins.ByProfile[name] = login
		}
	}
	enc := yaml.NewEncoder(w)
	enc.SetIndent(2)
	err := enc.Encode(p)
	if err == nil && len(logins.ByProfile) > 0 {
		err = enc.Encode(logins)
	}
	return errors.Join(err, enc.Close())
}

// Names returns the names of all profiles, sorted.
func (p *Profiles) Names() []string {
	names := make([]string, 0, len(p.Profiles))
	for name := range p.Profiles {
		names = append(names, name)
	}
	slices.Sort(names)
	return names
}

// Get finds a profile. An empty name means the current one, or the zero Profile if there is no current one.
func (p *Profiles) Get(name string) (Profile, error) {
	if name == "" {
		name = p.Current
	}
	if name == "" {
		return Profile{}, nil
	}
	profile, ok := p.Profiles[name]
	if !ok {
		return Profile{}, operations.Usagef("profile %q not found in %s (available: %s)", name, p.path, strings.Join(p.Names(), ", "))
	}
	return profile, nil
}

// Put adds a profile or, with replace, changes one. The first profile becomes the current one.
func (p *Profiles) Put(name string, profile Profile, replace bool) error {
	switch _, exists := p.Profiles[name]; {
	case name == "" || strings.ContainsAny(name, " \t\n/"):
		return operations.Usagef("invalid profile name %q", name)
	case exists && !replace:
		return operations.Usagef("profile %q already exists: use --replace, or remove it first", name)
	}
	if _, err := profile.Target().Addresses(); err != nil {
		return err
	}
	if m := profile.SASL.Mechanism; m != "" && !slices.Contains(operations.Mechanisms, strings.ToUpper(m)) {
		return operations.UnknownName("SASL mechanism", m, operations.Mechanisms)
	}
	if mskiam.Is(profile.SASL.Mechanism) || profile.SASL.AWS != (operations.AWS{}) {
		if _, err := profile.Target().Login(); err != nil { // it loads no credentials yet
			return err
		}
	}
	p.Profiles[name] = profile
	if p.Current == "" {
		p.Current = name
	}
	return nil
}

// Use makes a profile the current one.
func (p *Profiles) Use(name string) error {
	if _, err := p.Get(name); err != nil {
		return err
	}
	p.Current = name
	return nil
}

// Remove deletes a profile.
func (p *Profiles) Remove(name string) error {
	if _, ok := p.Profiles[name]; !ok {
		return operations.Usagef("profile %q not found in %s", name, p.path)
	}
	delete(p.Profiles, name)
	if p.Current == name {
		p.Current = ""
	}
	return nil
}
