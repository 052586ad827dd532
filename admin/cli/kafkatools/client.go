package kafkatools

import (
	"cmp"
	"context"
	"errors"
	"io"
	"maps"
	"net"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/security"
	"github.com/streambus/streambus/security/certs"
	"github.com/streambus/streambus/security/kerberos"
	"github.com/streambus/streambus/security/mskiam"
)

// listenerPrefix matches the part of an address such as PLAINTEXT://host:9092 that Kafka's clients skip.
var listenerPrefix = regexp.MustCompile(`^[\w.%-]*://`)

// classProperties name Java classes that a client would load.
var classProperties = []string{
	"sasl.client.callback.handler.class", "sasl.login.callback.handler.class", "sasl.login.class", "security.providers", "interceptor.classes",
	"sasl.oauthbearer.jwt.retriever.class", "sasl.oauthbearer.jwt.validator.class",
}

// rejectClasses rejects the classProperties, except for a class that is built in.
func (s *settings) rejectClasses() {
	for _, name := range classProperties {
		builtIn := name == "sasl.client.callback.handler.class" && s.text(name, "") == iamCallbackHandler && s.text("sasl.mechanism", "") == mskiam.Mechanism
		if !builtIn {
			s.reject(noClasses, name)
		}
	}
}

// target returns the cluster, the credentials and the common options of a client. finish returns its errors.
func (s *settings) target() operations.Target {
	t := operations.Target{ClientID: s.text("client.id", ""), Timeout: time.Minute, Options: s.commonOptions()}
	s.rejectClasses()
	s.override("bootstrap.servers", "bootstrap-server")
	for _, url := range s.list("bootstrap.servers") {
		address := listenerPrefix.ReplaceAllString(url, "")
		colon := strings.LastIndexByte(address, ':')
		if _, err := strconv.ParseUint(address[colon+1:], 10, 16); err != nil || colon < 0 || strings.ContainsAny(address, " /\"';") {
			s.fail(javaError{configException, "Invalid url in bootstrap.servers: " + url})
			continue
		}
		t.Bootstrap = append(t.Bootstrap, net.JoinHostPort(cmp.Or(strings.Trim(address[:colon], "[]"), "localhost"), address[colon+1:]))
	}
	if d, ok := s.millis("default.api.timeout.ms", time.Millisecond, maxTimeout); ok {
		t.Timeout = d
	}
	s.warnOfIgnoredPrefix(s.secure(&t))
	return s.c.diagnosis.Watch(t)
}

// warnOfIgnoredPrefix reports an address whose prefix promises TLS or SASL that the protocol lacks. Kafka's tools ignore it silently.
func (s *settings) warnOfIgnoredPrefix(protocol string) {
	for _, url := range s.list("bootstrap.servers") {
		prefix := strings.ToUpper(listenerPrefix.FindString(url))
		lacks := func(layer string) bool { return strings.Contains(prefix, layer) && !strings.Contains(protocol, layer) }
		if lacks("SSL") || lacks("SASL") {
			s.c.warn(s.c.tool.class, "The address prefix "+prefix+" has no effect: security.protocol is "+protocol)
			return
		}
	}
}

// secure sets TLS and SASL of t, and returns the security protocol.
func (s *settings) secure(t *operations.Target) string {
	var err error
	protocol := s.choice("security.protocol", "PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL")
	if strings.HasSuffix(protocol, "SSL") {
		t.TLSForHost, err = s.tls()
		s.fail(err)
	}
	if strings.HasPrefix(protocol, "SASL") {
		t.SASL, err = s.c.login(s)
		s.fail(err)
	}
	if protocol != "SASL_SSL" && s.values["sasl.mechanism"] == mskiam.Mechanism {
		s.invalid("sasl.mechanism", "it needs security.protocol=SASL_SSL")
	}
	return protocol
}

// tlsProperties are those that certs.Client reads.
var tlsProperties = []string{
	"ssl.cipher.suites", "ssl.enabled.protocols", "ssl.protocol", "ssl.endpoint.identification.algorithm", "ssl.engine.factory.class", "ssl.key.password",
	"ssl.keystore.certificate.chain", "ssl.keystore.key", "ssl.keystore.location", "ssl.keystore.password", "ssl.keystore.type",
	"ssl.truststore.certificates", "ssl.truststore.location", "ssl.truststore.password", "ssl.truststore.type",
}

func (s *settings) tls() (operations.TLSForHost, error) {
	s.fixed("ssl.trustmanager.algorithm", "PKIX")
	var set []config.Variable
	for _, name := range tlsProperties {
		if s.has(name) {
			set = append(set, config.Variable{Name: "client properties", Key: name, Value: s.text(name, "")}) // errors begin with Name
		}
	}
	cfg, _, err := config.Load(config.Sources{Variables: set})
	if err != nil {
		return nil, err
	}
	return certs.Client(cfg.Listener("client"), env.System())
}

// jaasOptions are the options of login modules that are applied, or that need no action: the tools never prompt and keep no key.
var jaasOptions = []string{"username", "password", "tokenauth", "serviceName", "ticketCache", "useKeyTab", "keyTab", "useTicketCache", "principal", "storeKey", "doNotPrompt"}

// login reads the mechanism and the credentials of a client: from sasl.jaas.config, or from the file that KAFKA_OPTS names.
func (c *call) login(p *settings) (operations.SASL, error) {
	s := operations.SASL{Mechanism: p.text("sasl.mechanism", "")}
	if s.Mechanism == "" {
		s.Mechanism = "GSSAPI" // Kafka's default
	}
	if !slices.Contains(operations.Mechanisms, s.Mechanism) {
		return s, configError("sasl.mechanism", s.Mechanism, "supported mechanisms are "+strings.Join(operations.Mechanisms, ", "))
	}
	module, err := c.loginModule(p)
	if err != nil {
		return s, err
	}
	if s.Mechanism == mskiam.Mechanism {
		return iamLogin(module)
	}
	for _, name := range slices.Sorted(maps.Keys(module.Options)) {
		if !slices.Contains(jaasOptions, name) {
			c.warn(c.tool.class, "The JAAS option "+name+" has no effect on this command")
		}
	}
	if s.UsesKerberos() {
		return c.kerberosLogin(p, module)
	}
	option := func(name string) string { return module.Options[name].Reveal() }
	s.User, s.Password = option("username"), option("password")
	s.Token = strings.HasPrefix(s.Mechanism, "SCRAM") && strings.EqualFold(option("tokenauth"), "true")
	if s.Mechanism == "OAUTHBEARER" {
		file, ok := strings.CutPrefix(p.text("sasl.oauthbearer.token.endpoint.url", ""), "file://")
		if !ok {
			return s, configError("sasl.oauthbearer.token.endpoint.url", p.text("sasl.oauthbearer.token.endpoint.url", ""), "only a token file is supported: file:///PATH")
		}
		s.User, s.PasswordFile = "", file
	}
	return s, nil
}

// kerberosLogin reads the options of Java's Krb5LoginModule.
func (c *call) kerberosLogin(p *settings, module security.LoginModule) (operations.SASL, error) {
	if module.Class != kerberos.LoginModule {
		return operations.SASL{}, configError("sasl.mechanism", kerberos.Mechanism, "it needs the JAAS login module "+kerberos.LoginModule)
	}
	option := func(name string) string { return module.Options[name].Reveal() }
	k := operations.Kerberos{
		Service:     cmp.Or(option("serviceName"), p.text("sasl.kerberos.service.name", "")),
		Config:      c.systemProperty("java.security.krb5.conf"),
		TicketCache: option("ticketCache"),
	}
	if strings.EqualFold(option("useKeyTab"), "true") {
		k.Keytab = option("keyTab")
	}
	if k.Keytab == "" && !strings.EqualFold(option("useTicketCache"), "true") {
		return operations.SASL{}, configError("sasl.jaas.config", "[hidden]", "set useKeyTab=true and keyTab, or useTicketCache=true")
	}
	return operations.SASL{Mechanism: kerberos.Mechanism, User: option("principal"), Kerberos: k}, nil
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

func (c *call) loginModule(p *settings) (security.LoginModule, error) {
	if text := p.text("sasl.jaas.config", ""); text != "" {
		m, err := security.ParseJAASConfig(text)
		if err != nil {
			return m, configError("sasl.jaas.config", "[hidden]", err.Error())
		}
		return m, nil
	}
	if name := c.systemProperty("java.security.auth.login.config"); name != "" {
		text, err := readInput(name)
		if err != nil {
			return security.LoginModule{}, err
		}
		file, err := security.ParseJAASFile(text)
		if err != nil {
			return security.LoginModule{}, err
		}
		if modules := file["KafkaClient"]; len(modules) > 0 {
			return modules[0], nil
		}
	}
	return security.LoginModule{}, javaError{"java.lang.IllegalArgumentException", "Could not find a 'KafkaClient' entry in the JAAS configuration, and sasl.jaas.config is not set"}
}

// connect reads the options common to admin tools, and waits until a broker responds. The timeout error names request.
func (c *call) connect(request string) (operations.Target, error) {
	if err := c.checkApplicable(); err != nil {
		return operations.Target{}, err
	}
	s, err := c.clientSettings([]string{"command-config"}, nil)
	if err != nil {
		return operations.Target{}, err
	}
	s.override("bootstrap.servers", "bootstrap-controller")
	t := s.target()
	if c.has("add-controller") { // the file is also the controller's configuration
		maps.DeleteFunc(s.values, func(name, _ string) bool { _, known := config.LookupDynamic(name); return known })
	}
	t.Controllers = c.has("bootstrap-controller")
	t.Timeout = cmp.Or(c.timeout, t.Timeout)
	if err := s.finish(); err != nil {
		return t, err
	}
	return t, c.reach(c.ctx, t, request)
}

// attemptTimeout limits one attempt to reach a broker.
const attemptTimeout = 5 * time.Second

const networkClient = "org.apache.kafka.clients.NetworkClient"

// reach waits until a broker responds, as long as the client's timeout allows. Scripts start a tool while the broker starts.
func (c *call) reach(parent context.Context, t operations.Target, request string) error {
	ctx, cancel := context.WithTimeout(parent, t.Timeout)
	defer cancel()
	for warned := false; ; warned = true {
		once := t
		once.Timeout = min(t.Timeout, attemptTimeout)
		client, err := once.Connect(ctx)
		if err == nil {
			client.Close()
			return nil
		}
		if ctx.Err() == nil && !retriable(err) {
			return err
		}
		if !warned && parent.Err() == nil {
			c.warn(networkClient, c.diagnosis.Explain(err))
		}
		if !env.Sleep(ctx, env.System().Clock, 200*time.Millisecond) {
			return cmp.Or[error](parent.Err(), javaError{"org.apache.kafka.common.errors.TimeoutException", "Timed out waiting for a node assignment. Call: " + request})
		}
	}
}

// retriable reports whether a connection failure may be transient. All network errors are, in whatever form a proxy or a starting broker
// causes them. An unknown host, a rejected certificate or credential, and invalid local settings are permanent.
func retriable(err error) bool {
	var dns *net.DNSError
	var network *net.OpError
	var closed *kgo.ErrFirstReadEOF
	switch {
	case errors.As(err, &dns):
		return dns.IsTemporary || dns.IsTimeout
	case errors.As(err, &network):
		return network.Op != "remote error" && network.Op != "local error" // crypto/tls reports alerts in this way
	}
	return errors.As(err, &closed) || errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, context.DeadlineExceeded) ||
		kerr.IsRetriable(err) || kgo.IsRetryableBrokerErr(err)
}
