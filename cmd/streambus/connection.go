package main

import (
	"cmp"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/streambus/streambus/admin/cli"
	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/security/nodes"
)

// connection has the flags for addresses and credentials. A profile supplies what flags leave out.
type connection struct {
	file, profile string
	properties    string // the file of --command-config
	clientID      string
	tls           operations.TLS
	sasl          operations.SASL
	cluster       operations.Target // result of flags, environment and profile
	usedProfile   string            // the name of that profile, if any
}

// cluster adds the flags for the addresses and credentials of a cluster.
func (a *app) cluster(c *cobra.Command) {
	a.brokers(c)
	c.Flags().DurationVar(&a.timeout, "timeout", 30*time.Second, "request timeout")
	a.security(c)
}

// brokers adds -b, without completion, and the flags of profiles.
func (a *app) brokers(c *cobra.Command) {
	c.Flags().StringSliceVarP(&a.bootstrap, "bootstrap", "b", []string{operations.DefaultBootstrap}, "bootstrap servers, host:port,...")
	_ = c.RegisterFlagCompletionFunc("bootstrap", cobra.NoFileCompletions)
	a.profiles(c)
	c.Flags().StringVar(&a.connection.profile, "profile", "", "connection profile to use (STREAMBUS_PROFILE)")
	_ = c.RegisterFlagCompletionFunc("profile", a.profileNames)
}

// profiles adds the flag for the path of the profiles.
func (a *app) profiles(c *cobra.Command) {
	c.Flags().StringVar(&a.connection.file, "config-file", "", "profile file (STREAMBUS_CONFIG; default ~/.config/streambus/config.yaml)")
}

// security adds the flags of clientSettings, and --command-config as their alternative.
func (a *app) security(c *cobra.Command) {
	a.clientSettings(c)
	c.Flags().StringVar(&a.connection.properties, "command-config", "", "Kafka client properties file, instead of a profile, --tls-* and --sasl-*")
}

// clientSettings adds the flags for the client's name, TLS and SASL.
func (a *app) clientSettings(c *cobra.Command) {
	c.Flags().StringVar(&a.connection.clientID, "client-id", "", "client id sent to the broker; streambus if empty")
	a.credentials(c)
}

// credentials adds the flags for TLS and SASL.
func (a *app) credentials(c *cobra.Command) {
	f, n := c.Flags(), &a.connection
	f.BoolVar(&n.tls.Enabled, "tls", false, "connect with TLS")
	f.StringVar(&n.tls.CA, "tls-ca", "", "PEM file with trusted CA certificates; the system trust store if empty")
	f.StringVar(&n.tls.Cert, "tls-cert", "", "PEM file with the client certificate, for mutual TLS")
	f.StringVar(&n.tls.Key, "tls-key", "", "PEM file with the client's private key")
	f.StringVar(&n.tls.ServerName, "tls-server-name", "", "host name to verify in the broker's certificate; the broker's host if empty")
	f.BoolVar(&n.tls.Insecure, "tls-insecure", false, "don't verify the broker's certificate")
	choice(c, &n.sasl.Mechanism, "sasl-mechanism", "", "", "SASL mechanism", append(slices.Clip(operations.Mechanisms), nodes.MechanismName))
	f.StringVar(&n.sasl.User, "sasl-user", "", "SASL user name")
	f.BoolVar(&n.sasl.Token, "sasl-token", false, "authenticate with a delegation token: the user is its id, the password its HMAC")
	f.StringVar(&n.sasl.PasswordFile, "sasl-password-file", "", "file with the password or OAUTHBEARER token, or - for standard input (or set STREAMBUS_SASL_PASSWORD)")
	f.StringVar(&n.sasl.Kerberos.Keytab, "sasl-keytab", "", "keytab of --sasl-user for GSSAPI; the ticket cache of kinit if empty")
	f.StringVar(&n.sasl.Kerberos.Service, "sasl-service", "", "Kerberos service name of the brokers; kafka if empty")
	f.StringVar(&n.sasl.AWS.Profile, "sasl-aws-profile", "", "AWS profile for AWS_MSK_IAM; the default AWS credentials if empty")
	f.StringVar(&n.sasl.AWS.RoleARN, "sasl-aws-role-arn", "", "IAM role to assume for AWS_MSK_IAM")
	f.StringVar(&n.sasl.AWS.ExternalID, "sasl-aws-external-id", "", "external id that the role's trust policy requires")
}

// target returns the cluster that the command works on. It is valid after resolve.
func (a *app) target() operations.Target {
	t := a.connection.cluster
	t.Timeout = a.timeout
	return a.diagnosis.Watch(t)
}

// loadProfiles reads the file of profiles. It must exist if the user has named it.
func (a *app) loadProfiles() (*cli.Profiles, error) {
	path, named := cli.ProfilesPath(a.connection.file, os.Getenv)
	if _, err := os.Stat(path); named && err != nil {
		return nil, err
	}
	p, warning, err := cli.LoadProfiles(path)
	if err == nil && warning != "" {
		a.say("warning: " + warning)
	}
	return p, err
}

// resolve makes the target of flags, environment and profile, in this order of precedence, for commands that have -b.
func (a *app) resolve(c *cobra.Command) error {
	if c.Flags().Lookup("profile") == nil {
		return nil
	}
	profiles, err := a.loadProfiles()
	if err != nil {
		return err
	}
	name := a.connection.profile
	if name == "" {
		name = os.Getenv("STREAMBUS_PROFILE")
	}
	if c.Flags().Changed("command-config") {
		return a.resolveCommandConfig(c, cmp.Or(name, profiles.Current))
	}
	if name == "" && bypassesCurrentProfile(c, profiles) {
		profiles.Current = ""
	}
	profile, err := profiles.Get(name)
	if err != nil {
		return err
	}
	a.connection.usedProfile = cmp.Or(name, profiles.Current)
	t := profile.Target()
	if c.Flags().Changed("bootstrap") || len(t.Bootstrap) == 0 {
		t.Bootstrap = a.bootstrap
	}
	a.connection.override(c, &t)
	a.bootstrap, a.connection.cluster = t.Bootstrap, t
	return nil
}

// override replaces values of the profile by those of flags and the environment.
func (n *connection) override(c *cobra.Command, t *operations.Target) {
	for _, f := range []struct {
		flag     string
		to, from *string
	}{
		{"client-id", &t.ClientID, &n.clientID},
		{"tls-ca", &t.TLS.CA, &n.tls.CA},
		{"tls-cert", &t.TLS.Cert, &n.tls.Cert},
		{"tls-key", &t.TLS.Key, &n.tls.Key},
		{"tls-server-name", &t.TLS.ServerName, &n.tls.ServerName},
		{"sasl-mechanism", &t.SASL.Mechanism, &n.sasl.Mechanism},
		{"sasl-user", &t.SASL.User, &n.sasl.User},
		{"sasl-password-file", &t.SASL.PasswordFile, &n.sasl.PasswordFile},
		{"sasl-keytab", &t.SASL.Kerberos.Keytab, &n.sasl.Kerberos.Keytab},
		{"sasl-service", &t.SASL.Kerberos.Service, &n.sasl.Kerberos.Service},
		{"sasl-aws-profile", &t.SASL.AWS.Profile, &n.sasl.AWS.Profile},
		{"sasl-aws-role-arn", &t.SASL.AWS.RoleARN, &n.sasl.AWS.RoleARN},
		{"sasl-aws-external-id", &t.SASL.AWS.ExternalID, &n.sasl.AWS.ExternalID},
	} {
		if c.Flags().Changed(f.flag) {
			*f.to = *f.from
		}
	}
	if c.Flags().Changed("tls") {
		t.TLS.Enabled = n.tls.Enabled
		if !n.tls.Enabled {
			t.TLS = operations.TLS{}
		}
	}
	if c.Flags().Changed("tls-insecure") {
		t.TLS.Insecure = n.tls.Insecure
	}
	if c.Flags().Changed("sasl-token") {
		t.SASL.Token = n.sasl.Token
	}
	n.password(c, t)
}

// password takes the password from the file that a flag names, else from the environment, else from the profile. The environment's is
// ignored if nobody logs in.
func (n *connection) password(c *cobra.Command, t *operations.Target) {
	if c.Flags().Changed("sasl-password-file") {
		t.SASL.Password = n.sasl.Password // empty unless it came from standard input
		return
	}
	if p := os.Getenv("STREAMBUS_SASL_PASSWORD"); p != "" && (t.SASL.User != "" || strings.EqualFold(t.SASL.Mechanism, "OAUTHBEARER")) {
		t.SASL.Password, t.SASL.PasswordFile = p, ""
	}
}
