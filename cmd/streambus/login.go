package main

import (
	"cmp"
	"errors"
	"fmt"
	"os"

	"github.com/spf13/cobra"

	"github.com/streambus/streambus/admin/cli"
	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/security/jwt"
)

const defaultLoginScope = "openid profile offline_access"

// loginCommands are login and logout.
type loginCommands struct {
	app        *app
	flags      cli.OIDC
	printToken bool
}

func (l *loginCommands) login() *cobra.Command {
	c := l.withProfile(&cobra.Command{
		Use:   "login",
		Short: "Log in with single sign-on",
		Long: `Logs in at an OpenID Connect provider with the device flow: you confirm a code in a browser, on any machine. The tokens
are stored in the profile, which only you can read. Commands then use OAUTHBEARER, and refresh the token as needed.

Create the profile first, with the cluster's address and TLS settings. It remembers the flags for the next login.`,
		Example: `  streambus profile add prod -b kafka.example.com:9093 --tls
  streambus login --issuer https://sso.example.com/realms/main --oidc-client-id streambus-cli
  streambus login --print-token`,
	}, l.logIn)
	f := c.Flags()
	f.StringVar(&l.flags.Issuer, "issuer", "", "issuer URL of the provider")
	f.StringVar(&l.flags.ClientID, "oidc-client-id", "", "id of a public client that may use the device flow")
	f.StringVar(&l.flags.Scope, "scope", "", `scopes to request, separated by spaces (default "`+defaultLoginScope+`")`)
	f.StringVar(&l.flags.Audience, "audience", "", "audience to request for the access token; Auth0 needs it")
	f.StringVar(&l.flags.CA, "issuer-ca", "", "PEM file with the provider's CA certificates (default: the system trust store)")
	f.BoolVar(&l.printToken, "print-token", false, "print a valid access token of the existing login, for HTTP clients")
	return c
}

func (l *loginCommands) logout() *cobra.Command {
	return l.withProfile(&cobra.Command{
		Use:     "logout",
		Short:   "Remove the tokens of a single sign-on login",
		Long:    "Removes the tokens from the profile, and revokes the refresh token if the provider supports that.",
		Example: "  streambus logout\n  streambus logout --profile prod",
	}, l.logOut)
}

// withProfile completes a command that works on the credentials of the selected profile.
func (l *loginCommands) withProfile(c *cobra.Command, run func(c *cobra.Command, profile string, stored operations.SASL) error) *cobra.Command {
	c.Args = takes(0, 0)
	c.ValidArgsFunction = cobra.NoFileCompletions
	l.app.profiles(c)
	c.Flags().StringVar(&l.app.connection.profile, "profile", "", "connection profile to use (STREAMBUS_PROFILE)")
	_ = c.RegisterFlagCompletionFunc("profile", l.app.profileNames)
	c.RunE = func(*cobra.Command, []string) error {
		profiles, _, err := cli.LoadProfiles(l.path()) // resolve has printed the warning
		if err != nil {
			return err
		}
		name := cmp.Or(l.app.connection.profile, os.Getenv("STREAMBUS_PROFILE"), profiles.Current)
		if name == "" {
			return usage(c, errors.New("no profile is selected: create one with streambus profile add NAME -b HOST:PORT"))
		}
		return run(c, name, profiles.Profiles[name].SASL)
	}
	return c
}

func (l *loginCommands) path() string {
	path, _ := cli.ProfilesPath(l.app.connection.file, os.Getenv)
	return path
}

func (l *loginCommands) logIn(c *cobra.Command, profile string, stored operations.SASL) error {
	if stored != (operations.SASL{Mechanism: stored.Mechanism, OIDC: stored.OIDC}) {
		return usage(c, fmt.Errorf("profile %s has other credentials: add a profile without any", profile))
	}
	if l.printToken {
		return l.print(c, stored)
	}
	if err := anywhere(&l.flags.CA); err != nil {
		return err
	}
	before := cli.StoredOIDC(stored)
	login := cli.OIDC{
		Issuer: cmp.Or(l.flags.Issuer, before.Issuer), ClientID: cmp.Or(l.flags.ClientID, before.ClientID),
		Scope: cmp.Or(l.flags.Scope, before.Scope, defaultLoginScope), CA: cmp.Or(l.flags.CA, before.CA),
		Audience: cmp.Or(l.flags.Audience, before.Audience),
	}
	if login.Issuer == "" || login.ClientID == "" {
		return usage(c, errors.New("the first login needs --issuer and --oidc-client-id"))
	}
	ctx, stop := l.app.job.start()
	defer stop()
	login, err := login.LogIn(ctx, func(address, code string) { l.app.say("open " + address + " and confirm the code " + code) })
	if err != nil {
		return err
	}
	if err := l.store(profile, login); err != nil {
		return err
	}
	if login.RefreshToken == "" {
		l.app.say("warning: the provider issued no refresh token, so the login ends when the access token expires")
	}
	if jwt.Unverified(login.AccessToken) == nil {
		l.app.say("warning: the access token is not a JWT, so StreamBus will reject it: log in with the cluster's --audience or --scope")
	}
	l.app.say("logged in with profile " + profile)
	return nil
}

func (l *loginCommands) print(c *cobra.Command, stored operations.SASL) error {
	if l.flags != (cli.OIDC{}) || stored.OIDC == nil {
		return usage(c, errors.New("--print-token uses an existing login: run streambus login without it first"))
	}
	token, err := stored.ReadPassword()
	if err != nil {
		return err
	}
	_, err = fmt.Fprintln(l.app.out, operations.EscapeControl(token))
	return err
}

func (l *loginCommands) logOut(c *cobra.Command, profile string, stored operations.SASL) error {
	login := cli.StoredOIDC(stored)
	if login.Issuer == "" {
		return usage(c, fmt.Errorf("profile %s does not use streambus login", profile))
	}
	if err := l.store(profile, cli.OIDC{Issuer: login.Issuer, ClientID: login.ClientID, Scope: login.Scope, Audience: login.Audience, CA: login.CA}); err != nil {
		return err
	}
	if err := login.Revoke(c.Context()); err != nil {
		return fmt.Errorf("the tokens were removed from profile %s, but not revoked: %w", profile, err)
	}
	return nil
}

func (l *loginCommands) store(name string, login cli.OIDC) error {
	return cli.UpdateProfiles(l.path(), func(p *cli.Profiles) error {
		profile, err := p.Get(name)
		if err != nil {
			return err
		}
		profile.SASL = operations.SASL{Mechanism: "OAUTHBEARER", OIDC: login}
		p.Profiles[name] = profile
		return nil
	})
}
