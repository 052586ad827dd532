package config

import (
	"errors"
	"slices"
)

// settle gives the same value to two names of one property, and checks the rules between properties.
func (c *Config) settle() []error {
	var errs []error
	keep := func(err error) {
		if err != nil {
			errs = append(errs, err)
		}
	}
	keep(c.checkProtection())
	keep(c.settleNodeID())
	c.settleLogDirs()
	keep(c.settleRoles())
	if len(errs) > 0 {
		return errs
	}
	_, err := c.ClusterListener()
	keep(err)
	if err == nil {
		_, err = c.InterBrokerListener()
		keep(err)
	}
	if c.String("admin.listener") != "" {
		if _, _, err := splitHostPort(c.String("admin.listener")); err != nil {
			keep(c.bad("admin.listener", err.Error()))
		}
	}
	keep(checkSchemaRegistry(c))
	for _, key := range []string{"iceberg.catalog.url", "iceberg.catalog.token.url"} {
		keep(checkCatalogURL(key, c.String(key), c.get(key).source))
	}
	_, err = c.Voters()
	keep(err)
	_, err = c.Topic(nil)
	keep(err)
	var broken *Error
	if errors.As(checkRules(c.get), &broken) {
		v := c.get(broken.Key)
		if broken.Source = v.source; v.written != "" {
			broken = &Error{Key: broken.Key, Value: v.written, Reason: hiddenReason(broken.Key), Source: v.source}
		}
		errs = append(errs, broken)
	}
	return errs
}

// settleNodeID lets broker.id, the old name of node.id, set it. If one source sets both, they must be equal.
func (c *Config) settleNodeID() error {
	node, broker := c.get("node.id"), c.get("broker.id")
	if broker.origin != OriginDefault && broker.parsed.(int64) >= 0 {
		if broker.origin == node.origin && broker.text != node.text {
			return c.bad("broker.id", "it must be the same as node.id, which is "+node.text)
		}
		if broker.origin > node.origin {
			node = broker
		}
	}
	c.values["node.id"] = node
	broker.text, broker.parsed, broker.origin, broker.source = node.text, node.parsed, node.origin, node.source
	c.values["broker.id"] = broker
	return nil
}

// settleLogDirs uses log.dir where no source of the same or higher precedence sets log.dirs.
func (c *Config) settleLogDirs() {
	dir, dirs := c.get("log.dir"), c.get("log.dirs")
	if len(c.List("log.dirs")) == 0 || dir.origin > dirs.origin {
		c.values["log.dirs"] = dir
	}
}

func (c *Config) settleRoles() error {
	if len(c.List("log.dirs")) == 0 || slices.Contains(c.List("log.dirs"), "") {
		return c.bad("log.dirs", "it must name a directory")
	}
	if slices.Contains(c.List("process.roles"), "broker") && c.Int64("broker.heartbeat.interval.ms") <= 0 {
		return c.bad("broker.heartbeat.interval.ms", "it must be at least 1")
	}
	return nil
}

// shadowed returns warnings about values that another property overrides.
func (c *Config) shadowed() []Warning {
	warnings := slices.Concat(withoutListener(c), withoutAuthorizer(c), selectorWarnings(c), storeTypeWarnings(c), loopbackWarnings(c))
	for _, name := range []string{"broker.drain", "broker.drain.leaders", "import.back.step"} {
		if c.String(name) != "" {
			warnings = append(warnings, Warning{Key: name, Text: "it has no effect here: it works only as a dynamic config of all brokers (" + c.get(name).source + ")"})
		}
	}
	const beat, session = "broker.heartbeat.interval.ms", "broker.session.timeout.ms"
	if c.Int64(beat)*2 > c.Int64(session) {
		warnings = append(warnings, Warning{Key: beat, Text: "it is too close to " + session + ": brokers will send heartbeats more often"})
	}
	const wait, lag, timeout = "replica.fetch.wait.max.ms", "replica.lag.time.max.ms", "replica.socket.timeout.ms"
	if c.Int64(wait) > c.Int64(lag) { // Kafka refuses to start
		warnings = append(warnings, Warning{Key: lag, Text: "it is below " + wait + ": followers may leave the ISR while their fetches wait"})
	}
	if c.Int64(timeout) <= 0 {
		warnings = append(warnings, Warning{Key: timeout, Text: "it has no effect: it must be positive, so the default applies"})
	}
	const deadline, delay = "log.deletion.deadline.ms", "log.deletion.expiry.delay.ms"
	if c.Origin(deadline) != OriginDefault && c.Origin(delay) == OriginDefault {
		warnings = append(warnings, Warning{Key: deadline, Text: "records that expire by retention may stay on disk 7 times as long: set " +
			delay + " to 0 to apply the deadline to them as release 0.4.0 did, or to -1 to accept the delay"})
	}
	for _, names := range [][]string{
		brokerSynonyms["log.retention.ms"], brokerSynonyms["log.roll.ms"], brokerSynonyms["log.roll.jitter.ms"],
		brokerSynonyms["log.flush.interval.ms"],
	} {
		winner := ""
		for _, name := range names {
			if c.Origin(name) == OriginDefault {
				continue
			}
			if winner != "" {
				warnings = append(warnings, Warning{Key: name, Text: "it has no effect: " + winner + " is set (" + c.get(winner).source + ")"})
				continue
			}
			winner = name
		}
	}
	return warnings
}
