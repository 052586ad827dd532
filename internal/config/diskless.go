package config

import "slices"

// DisklessKey is the config of a diskless topic.
const DisklessKey = "diskless.enable"

// IsDiskless reports whether a topic's own configs make it diskless. That holds even if its other configs are invalid.
func IsDiskless(set map[string]string) bool {
	return Canonical(set, DisklessKey) == "true"
}

// CheckDiskless checks that a diskless topic's own configs are compatible with it. Each value must be valid by itself.
func CheckDiskless(set map[string]string) error {
	if !IsDiskless(set) {
		return nil
	}
	value := func(name string) any { return ownValue(TopicScope, set, name) }
	policy, _ := value("cleanup.policy").([]string)
	const tiered = "its records move from shared WAL objects to tiered storage"
	const timing = "segment.bytes and segment.ms determine when its records move to tiered storage"
	for _, rule := range []struct {
		key      string
		violated bool
		reason   string
	}{
		{"cleanup.policy", slices.Contains(policy, "compact"), "compaction needs the records on the brokers' disks"},
		{MessageValidationKey, value(MessageValidationKey) == "sampled", "gateways validate every record"},
		{"remote.storage.enable", value("remote.storage.enable") == false, tiered},
		{"remote.log.copy.disable", value("remote.log.copy.disable") == true, tiered},
		{"remote.copy.lag.ms", value("remote.copy.lag.ms") != int64(0), timing},
		{"remote.copy.lag.bytes", value("remote.copy.lag.bytes") != int64(-1), timing},
	} {
		if text, ok := set[rule.key]; ok && rule.violated {
			return &Error{Key: rule.key, Value: text, Text: "A diskless topic cannot have " + rule.key + "=" + text + ": " + rule.reason + "."}
		}
	}
	return nil
}

// CheckDisklessStore returns an error unless the broker has the object store that diskless topics need.
func (c *Config) CheckDisklessStore() error {
	if c.Bool("remote.log.storage.system.enable") && c.String("remote.log.storage.url") != "" {
		return nil
	}
	return &Error{Key: DisklessKey, Value: "true",
		Text: "Diskless topics need remote.log.storage.system.enable=true and remote.log.storage.url on every broker."}
}
