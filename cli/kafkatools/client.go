package kafkatools

import (
	"cmp"
	"context"
	"errors"
	"net"
	"os"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/streambus/streambus/cli"
	"github.com/streambus/streambus/config"
	"github.com/streambus/streambus/internal/env"
	"github.com/streambus/streambus/internal/kerberos"
	"github.com/streambus/streambus/security"
	"github.com/streambus/streambus/security/certs"
)

// properties are the settings of a client, from a file and from flags.
type properties map[string]string

// readProperties reads the file that an option names, if it is given.
func (c *call) readProperties(option string) (properties, error) {
	name, err := c.one(option, "")
	if err != nil || name == "" {
		return properties{}, err
	}
	text, err := os.ReadFile(name)
	if errors.Is(err, os.ErrNotExist) {
		return nil, javaError{"java.nio.file.NoSuchFileException", name}
	}
	if err != nil {
		return nil, err
	}
	return config.ParseProperties(string(text), name)
}

// number is a property that is a whole number.
func (p properties) number(name string, def int64) (int64, error) {
	text, ok := p[name]
	if !ok {
		return def, nil
	}
	n, err := strconv.ParseInt(strings.TrimSpace(text), 10, 64)
	if err != nil {
		return 0, configError(name, text, "not an integer")
	}
	return n, nil
}

func configError(name, value, reason string) error {
	return javaError{"org.apache.kafka.common.config.ConfigException", "Invalid value " + value + " for configuration " + name + ": " + reason}
}

// classes are properties that name Java classes, which can't be loaded here.
var classes = []string{
	"sasl.client.callback.handler.class", "sasl.login.callback.handler.class", "sasl.login.class", "security.providers", "interceptor.classes",
}

// target returns the cluster and the credentials of a client. The addresses are those of a flag, or else of the properties.
func (c *call) target(p properties, bootstrap string) (cli.Target, error) {
	if bootstrap == "" {
		bootstrap = p["bootstrap.servers"]
	}
	t := cli.Target{ClientID: p["client.id"]}
	for _, class := range classes {
		if p[class] != "" {
			return t, configError(class, p[class], "Java classes can't be loaded")
		}
	}
	for _, address := range strings.Split(bootstrap, ",") {
		if address = strings.TrimSpace(address); address == "" {
			continue
		}
		if _, _, err := net.SplitHostPort(address); err != nil {
			return t, javaError{"org.apache.kafka.common.config.ConfigException", "Invalid url in bootstrap.servers: " + address}
		}
		t.Bootstrap = append(t.Bootstrap, address)
	}
	timeout, err := p.number("default.api.timeout.ms", 60_000)
	if err != nil {
		return t, err
	}
	t.Timeout = time.Duration(timeout) * time.Millisecond
	protocol := strings.ToUpper(p["security.protocol"])
	switch protocol {
	case "", "PLAINTEXT":
	case "SSL", "SASL_SSL":
		if t.TLSForHost, err = p.tls(); err != nil {
			return t, err
		}
	case "SASL_PLAINTEXT":
	default:
		return t, configError("security.protocol", protocol, "it must be one of PLAINTEXT, SSL, SASL_PLAINTEXT, SASL_SSL")
	}
	if strings.HasPrefix(protocol, "SASL") {
		t.SASL, err = c.login(p)
	}
	return t, err
}

// tls reads the properties ssl.*, which brokers have, too.
func (p properties) tls() (cli.TLSForHost, error) {
	set := []string{"unsafe.ignore.properties=ssl.provider,ssl.trustmanager.algorithm"} // they stop a broker, not a tool
	for name, value := range p {
		if strings.HasPrefix(name, "ssl.") {
			set = append(set, name+"="+value)
		}
	}
	slices.Sort(set)
	cfg, _, err := config.Load(config.Sources{Set: set})
	if err != nil {
		return nil, err
	}
	return certs.Client(cfg.Listener("client"), env.System())
}

// login reads the mechanism and the credentials of a client: from sasl.jaas.config, or from the file that KAFKA_OPTS names.
func (c *call) login(p properties) (cli.SASL, error) {
	s := cli.SASL{Mechanism: p["sasl.mechanism"]}
	if s.Mechanism == "" {
		s.Mechanism = "GSSAPI" // Kafka's default
	}
	if !slices.Contains(cli.Mechanisms, s.Mechanism) {
		return s, configError("sasl.mechanism", s.Mechanism, "supported mechanisms are "+strings.Join(cli.Mechanisms, ", "))
	}
	module, err := c.loginModule(p)
	if err != nil {
		return s, err
	}
	if s.UsesKerberos() {
		return c.kerberosLogin(p, module)
	}
	option := func(name string) string { return module.Options[name].Reveal() }
	s.User, s.Password = option("username"), option("password")
	s.Token = strings.HasPrefix(s.Mechanism, "SCRAM") && strings.EqualFold(option("tokenauth"), "true")
	if s.Mechanism == "OAUTHBEARER" {
		file, ok := strings.CutPrefix(p["sasl.oauthbearer.token.endpoint.url"], "file://")
		if !ok {
			return s, configError("sasl.oauthbearer.token.endpoint.url", p["sasl.oauthbearer.token.endpoint.url"], "only a token file is supported: file:///PATH")
		}
		s.User, s.PasswordFile = "", file
	}
	return s, nil
}

// kerberosLogin reads the options of Java's Krb5LoginModule.
func (c *call) kerberosLogin(p properties, module security.LoginModule) (cli.SASL, error) {
	if module.Class != kerberos.LoginModule {
		return cli.SASL{}, configError("sasl.mechanism", kerberos.Mechanism, "it needs the JAAS login module "+kerberos.LoginModule)
	}
	option := func(name string) string { return module.Options[name].Reveal() }
	k := cli.Kerberos{
		Service:     cmp.Or(option("serviceName"), p["sasl.kerberos.service.name"]),
		Config:      c.systemProperty("java.security.krb5.conf"),
		TicketCache: option("ticketCache"),
	}
	if strings.EqualFold(option("useKeyTab"), "true") {
		k.Keytab = option("keyTab")
	}
	if k.Keytab == "" && !strings.EqualFold(option("useTicketCache"), "true") {
		return cli.SASL{}, configError("sasl.jaas.config", "[hidden]", "set useKeyTab=true and keyTab, or useTicketCache=true")
	}
	return cli.SASL{Mechanism: kerberos.Mechanism, User: option("principal"), Kerberos: k}, nil
}

// systemProperty returns the value of the last -Dname=value in KAFKA_OPTS.
func (c *call) systemProperty(name string) (value string) {
	for _, option := range strings.Fields(c.Env("KAFKA_OPTS")) {
		if text, ok := strings.CutPrefix(option, "-D"+name+"="); ok {
			value = strings.Trim(text, `"'`)
		}
	}
	return value
}

func (c *call) loginModule(p properties) (security.LoginModule, error) {
	if text := p["sasl.jaas.config"]; text != "" {
		m, err := security.ParseJAASConfig(text)
		if err != nil {
			return m, configError("sasl.jaas.config", "[hidden]", err.Error())
		}
		return m, nil
	}
	if name := c.systemProperty("java.security.auth.login.config"); name != "" {
		text, err := os.ReadFile(name)
		if err != nil {
			return security.LoginModule{}, err
		}
		file, err := security.ParseJAASFile(string(text))
		if err != nil {
			return security.LoginModule{}, err
		}
		if modules := file["KafkaClient"]; len(modules) > 0 {
			return modules[0], nil
		}
	}
	return security.LoginModule{}, javaError{"java.lang.IllegalArgumentException", "Could not find a 'KafkaClient' entry in the JAAS configuration, and sasl.jaas.config is not set"}
}

// connect reads the options of all tools that administrate, and waits until a broker answers. request is named if none does.
func (c *call) connect(request string) (cli.Target, error) {
	p, err := c.readProperties("command-config")
	if err != nil {
		return cli.Target{}, err
	}
	bootstrap, err := c.one("bootstrap-server", "")
	if err != nil {
		return cli.Target{}, err
	}
	t, err := c.target(p, bootstrap)
	if err != nil {
		return t, err
	}
	return t, c.reach(t, request)
}

const networkClient = "org.apache.kafka.clients.NetworkClient"

// reach waits until a broker answers, as long as the client's timeout allows. Scripts start a tool while the broker starts.
func (c *call) reach(t cli.Target, request string) error {
	ctx, cancel := context.WithTimeout(c.ctx, t.Timeout)
	defer cancel()
	for told := false; ; told = true {
		once := t
		once.Timeout = min(t.Timeout, 5*time.Second)
		client, err := once.Connect(ctx)
		if err == nil {
			client.Close()
			return nil
		}
		if c.ctx.Err() != nil || ctx.Err() == nil && !mayPass(err) {
			return err
		}
		if !told {
			c.warn(networkClient, cli.Explain(err))
		}
		select {
		case <-ctx.Done():
			return javaError{"org.apache.kafka.common.errors.TimeoutException", "Timed out waiting for a node assignment. Call: " + request}
		case <-time.After(200 * time.Millisecond):
		}
	}
}

// mayPass reports whether an error can be that of a broker that is still starting.
func mayPass(err error) bool {
	var dns *net.DNSError
	var network net.Error
	return errors.Is(err, syscall.ECONNREFUSED) || errors.Is(err, syscall.ECONNRESET) || errors.Is(err, context.DeadlineExceeded) ||
		!errors.As(err, &dns) && errors.As(err, &network) && network.Timeout()
}
