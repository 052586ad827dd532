package state

// Configs and modes. Each is set on a subject, on a context, or globally.

import (
	"cmp"
	"encoding/json"
	"maps"
	"slices"
	"strings"

	"github.com/tidwall/btree"

	"github.com/streambus/streambus/internal/schema/formats"
)

// Config controls registrations. Zero fields are inherited.
type Config struct {
	Alias              string        `json:"alias,omitempty"` // never inherited
	Normalize          *bool         `json:"normalize,omitempty"`
	ValidateFields     *bool         `json:"validateFields,omitempty"`
	ValidateNewSchemas *bool         `json:"validateNewSchemas,omitempty"`
	Level              formats.Level `json:"compatibilityLevel,omitempty"`
	Policy             string        `json:"compatibilityPolicy,omitempty"`
	Group              string        `json:"compatibilityGroup,omitempty"`
	DefaultMetadata    *Metadata     `json:"defaultMetadata,omitempty"`
	OverrideMetadata   *Metadata     `json:"overrideMetadata,omitempty"`
	DefaultRuleSet     *RuleSet      `json:"defaultRuleSet,omitempty"`
	OverrideRuleSet    *RuleSet      `json:"overrideRuleSet,omitempty"`
}

const lenientPolicy = "LENIENT"

// Mode says which changes are allowed.
type Mode string

// Modes.
const (
	ReadWrite        Mode = "READWRITE"
	ReadOnly         Mode = "READONLY"
	ReadOnlyOverride Mode = "READONLY_OVERRIDE" // also overrides the modes of narrower scopes
	Import           Mode = "IMPORT"
)

type settingValue struct {
	Config
	Mode Mode `json:"mode"`
}

// setting is a stored CONFIG or MODE record.
type setting struct {
	settingValue
	fields      Fields
	foreignKeys []string
	size        int64
}

// settings holds the configs and modes of all scopes.
type settings struct {
	configs, modes sortedMap[Subject, setting]
	bytes          int64
}

func newSettings() settings {
	return settings{configs: new(btree.Map[Subject, setting]), modes: new(btree.Map[Subject, setting])}
}

func (all *settings) clone() settings {
	return settings{configs: copyMap(all.configs), modes: copyMap(all.modes), bytes: all.bytes}
}

func (all *settings) ofType(t keyType) sortedMap[Subject, setting] {
	if t == modeKey {
		return all.modes
	}
	return all.configs
}

// scopes returns where a subject's settings come from, the narrowest first.
func scopes(s Subject) []Subject {
	if s.Context() == globalContext {
		return []Subject{s}
	}
	return []Subject{s, s.Context().Qualify(""), "", globalContext.Qualify("")}
}

func (all *settings) effectiveConfig(s Subject) Config {
	own, _ := all.configs.Get(s)
	c := own.Config
	for _, scope := range scopes(s)[1:] {
		outer, _ := all.configs.Get(scope)
		c.Normalize = cmp.Or(c.Normalize, outer.Normalize)
		c.ValidateFields = cmp.Or(c.ValidateFields, outer.ValidateFields)
		c.ValidateNewSchemas = cmp.Or(c.ValidateNewSchemas, outer.ValidateNewSchemas)
		c.Level = cmp.Or(c.Level, outer.Level)
		c.Policy = cmp.Or(c.Policy, outer.Policy)
		c.Group = cmp.Or(c.Group, outer.Group)
		c.DefaultMetadata = cmp.Or(c.DefaultMetadata, outer.DefaultMetadata)
		c.OverrideMetadata = cmp.Or(c.OverrideMetadata, outer.OverrideMetadata)
		c.DefaultRuleSet = cmp.Or(c.DefaultRuleSet, outer.DefaultRuleSet)
		c.OverrideRuleSet = cmp.Or(c.OverrideRuleSet, outer.OverrideRuleSet)
	}
	c.Level = cmp.Or(c.Level, formats.Backward)
	return c
}

func (all *settings) effectiveMode(s Subject) (mode Mode) {
	for _, scope := range scopes(s) {
		if set, _ := all.modes.Get(scope); mode == "" || set.Mode == ReadOnlyOverride {
			mode = set.Mode
		}
	}
	return cmp.Or(mode, ReadWrite)
}

func (all *settings) checkWritable(s Subject) error {
	if mode := all.effectiveMode(s); mode != ReadWrite && mode != Import {
		return NotPermitted.With("Subject %s is in read-only mode", cmp.Or(s, AllContexts))
	}
	return nil
}

// Dealias returns the subject that s is an alias of, or s. It checks no permission; see View.authorize.
func (m *Image) Dealias(s Subject) Subject {
	if c, _ := m.settings.configs.Get(s); c.Alias != "" && s.Name() != "" {
		return s.Context().Qualify(c.Alias)
	}
	return s
}

func (all *settings) tombstones(t keyType, s Subject) []Record {
	if set, ok := all.ofType(t).Get(s); ok {
		return tombstones(recordKey{Type: t, Subject: s}, set.foreignKeys)
	}
	return nil
}

func (v View) settingRecords(t keyType, s Subject, fields Fields) ([]Record, error) {
	if err := s.validate(); err != nil {
		return nil, err
	}
	if s != "" {
		fields["subject"] = encode(s)
	}
	r := Record{encode(recordKey{Type: t, Subject: s}), encode(fields)}
	next, err := decodeSetting(r.Value)
	if err != nil {
		return nil, InvalidRequest.With("Invalid config: %v", err)
	}
	decoded := len(r.Value) + next.overhead()
	old, exists := v.settings.ofType(t).Get(s)
	if decoded < versionOverhead && (s == "" || exists) || next.size <= old.size {
		return []Record{r}, nil // a full registry must still be able to leave read-only mode
	}
	return []Record{r}, cmp.Or(v.Parser.limits.checkItemBytes("config", decoded), v.checkCapacity(r, next.size-old.size))
}

// Config returns the config that is set on a subject. With inherit, and for a context, it returns the effective one.
func (v View) Config(s Subject, inherit bool) (Config, error) {
	if err := v.authorizeSettings(s); err != nil {
		return Config{}, err
	}
	effective := v.settings.effectiveConfig(s)
	if inherit || s.Name() == "" {
		return effective, nil
	}
	own, ok := v.settings.configs.Get(s)
	if !ok {
		return Config{}, ConfigNotFound.With("Subject '%s' does not have subject-level compatibility configured", s)
	}
	own.Level = effective.Level
	return own.Config, nil
}

// UpdateConfig changes the fields of a config that an update request names. Null fields stay as they are.
func (v View) UpdateConfig(s Subject, request Fields) ([]Record, error) {
	if err := cmp.Or(v.Access.Require(AlterConfigs, s), v.settings.checkWritable(s)); err != nil {
		return nil, err
	}
	update, err := v.configUpdate(s, request)
	if err != nil {
		return nil, err
	}
	old, _ := v.settings.configs.Get(s)
	fields := Fields{}
	maps.Copy(fields, old.fields)
	maps.Copy(fields, update)
	return v.settingRecords(configKey, s, fields)
}

var configFields = strings.Fields(`alias normalize validateFields validateNewSchemas compatibilityLevel compatibilityPolicy compatibilityGroup
	defaultMetadata overrideMetadata defaultRuleSet overrideRuleSet`)

// configUpdate checks a request, and returns its fields as a record has them.
func (v View) configUpdate(s Subject, request Fields) (Fields, error) {
	update := Fields{}
	for _, name := range slices.Sorted(maps.Keys(request)) {
		switch value := request[name]; {
		case string(value) == "null":
		case name == "compatibility":
			update["compatibilityLevel"] = value
		case name == "compatibilityLevel" && update[name] != nil: // a client has modified the config that it read
		case slices.Contains(configFields, name):
			update[name] = value
		case name == "validateRules" && string(value) == "false": // expressions of rules are never validated
		default:
			return nil, InvalidRequest.With("The config field %.100q is not supported.", name)
		}
	}
	var c Config
	if err := json.Unmarshal(encode(update), &c); err != nil {
		return nil, InvalidRequest.With("Invalid config: %v", err)
	}
	if update["compatibilityLevel"] != nil {
		level, err := formats.ParseLevel(string(c.Level))
		if err != nil {
			return nil, InvalidLevel.With("Invalid compatibility level: %v", err)
		}
		update["compatibilityLevel"] = encode(level)
	}
	if c.Policy != "" {
		policy := strings.ToUpper(c.Policy)
		if policy != lenientPolicy && policy != "STRICT" {
			return nil, InvalidLevel.With("Invalid compatibility policy: expected STRICT or LENIENT.")
		}
		update["compatibilityPolicy"] = encode(policy)
	}
	if target := s.Context().Qualify(c.Alias); c.Alias != "" && (s.Name() == "" || target.Name() == "" || target.validate() != nil) {
		return nil, InvalidSubject.With("An alias must be set on a subject, and must name a valid subject.")
	}
	return update, cmp.Or(v.authorizeAlias(s, c.Alias), c.DefaultRuleSet.validate(), c.OverrideRuleSet.validate())
}

// DeleteConfig removes a config, and returns the one that was in effect.
func (v View) DeleteConfig(s Subject) (Config, []Record, error) {
	if err := cmp.Or(v.Access.Require(AlterConfigs, s), v.settings.checkWritable(s)); err != nil {
		return Config{}, nil, err
	}
	records := v.settings.tombstones(configKey, s)
	if records == nil && s.Name() != "" {
		return Config{}, nil, subjectNotFound(s)
	}
	return v.settings.effectiveConfig(s), records, nil
}

// Mode is like Config.
func (v View) Mode(s Subject, inherit bool) (Mode, error) {
	if err := v.authorizeSettings(s); err != nil {
		return "", err
	}
	if _, ok := v.settings.modes.Get(s); !ok && !inherit && s.Name() != "" {
		return "", ModeNotFound.With("Subject '%s' does not have subject-level mode configured", s)
	}
	return v.settings.effectiveMode(s), nil
}

// SetMode sets a mode. Without force, a scope with live versions can't enter Import.
func (v View) SetMode(s Subject, mode Mode, force bool) ([]Record, error) {
	guarded := s
	if mode == Import {
		guarded = "" // an import chooses ids, which all subjects share
	}
	if err := v.Access.Require(AlterConfigs, guarded); err != nil {
		return nil, err
	}
	if !slices.Contains([]Mode{ReadWrite, ReadOnly, ReadOnlyOverride, Import}, mode) {
		return nil, InvalidMode.With("Invalid mode: expected READWRITE, READONLY, READONLY_OVERRIDE or IMPORT.")
	}
	if mode == Import && !force && v.settings.effectiveMode(s) != Import {
		for version := range v.index.inScope(s) {
			if !version.Deleted {
				return nil, NotPermitted.With("Cannot import since found existing subjects: use force=true to import beside them")
			}
		}
	}
	return v.settingRecords(modeKey, s, Fields{"mode": encode(mode)})
}

// DeleteMode removes a mode, and returns the one that was in effect.
func (v View) DeleteMode(s Subject) (Mode, []Record, error) {
	if err := v.Access.Require(AlterConfigs, s); err != nil {
		return "", nil, err
	}
	records := v.settings.tombstones(modeKey, s)
	if records == nil && s.Name() != "" {
		return "", nil, subjectNotFound(s)
	}
	return v.settings.effectiveMode(s), records, nil
}
