package main

import (
	"errors"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"github.com/streambus/streambus/admin/cli"
	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/security/mskiam"
)

func newProfile(a *app) *cobra.Command {
	c := &cobra.Command{
		Use:   "profile",
		Short: "Manage connection profiles",
		Long: `A profile stores a cluster's bootstrap servers and TLS and SASL settings. Commands use the profile named by --profile or
STREAMBUS_PROFILE, or else the one selected with "profile use". Flags override the profile.

Profiles are stored in ~/.config/streambus/config.yaml (under $XDG_CONFIG_HOME if set), or in the file named by
--config-file or STREAMBUS_CONFIG. The file is readable only by its owner. Passwords are never printed.`,
		Example: `  streambus profile add local -b 127.0.0.1:9092
  streambus profile add prod -b kafka1:9093,kafka2:9093 --tls-ca ca.pem --sasl-mechanism SCRAM-SHA-512 --sasl-user me --sasl-password-file -
  streambus profile use prod
  streambus topic list --profile local`,
	}
	c.AddCommand(newProfileList(a), newProfileShow(a), newProfileAdd(a), newProfileUse(a), newProfileRemove(a))
	group(c)
	return c
}

// readProfiles completes a command that prints profiles.
func (a *app) readProfiles(c *cobra.Command, show func(p *cli.Profiles, args []string) (cli.Printable, error)) *cobra.Command {
	a.profiles(c)
	format := a.read(c)
	c.RunE = func(_ *cobra.Command, args []string) error {
		f, err := format()
		if err != nil {
			return err
		}
		p, err := a.loadProfiles()
		if err != nil {
			return err
		}
		shown, err := show(p, args)
		if err != nil {
			return err
		}
		return cli.Print(a.out, f, shown)
	}
	return c
}

func newProfileList(a *app) *cobra.Command {
	return a.readProfiles(&cobra.Command{
		Use:               "list",
		Short:             "List profiles",
		Example:           "  streambus profile list\n  streambus profile list -o json",
		Args:              takes(0, 0),
		ValidArgsFunction: cobra.NoFileCompletions,
	}, func(p *cli.Profiles, _ []string) (cli.Printable, error) { return p.List(), nil })
}

func newProfileShow(a *app) *cobra.Command {
	return a.readProfiles(&cobra.Command{
		Use:               "show [NAME]",
		Short:             "Show a profile (by default the current one) without its secrets",
		Example:           "  streambus profile show\n  streambus profile show prod -o yaml",
		Args:              takes(0, 1),
		ValidArgsFunction: a.firstProfile,
	}, func(p *cli.Profiles, args []string) (cli.Printable, error) {
		name := ""
		if len(args) > 0 {
			name = args[0]
		}
		shown, err := p.Show(name)
		if err != nil {
			return nil, err
		}
		return shown, nil
	})
}

// changeProfiles completes a command that changes the file of profiles.
func (a *app) changeProfiles(c *cobra.Command, change func(p *cli.Profiles, name string) error) *cobra.Command {
	a.profiles(c)
	c.RunE = func(_ *cobra.Command, args []string) error {
		path, _ := cli.ProfilesPath(a.connection.file, os.Getenv)
		return cli.UpdateProfiles(path, func(p *cli.Profiles) error { return change(p, args[0]) })
	}
	return c
}

func newProfileAdd(a *app) *cobra.Command {
	var replace bool
	c := &cobra.Command{
		Use:   "add NAME",
		Short: "Add a profile",
		Long: `Saves the -b, --tls-* and --sasl-* flags as a profile. The first profile becomes the current one. With
--sasl-password-file -, the password is read from standard input and stored in the profile. With a file name, only the
path is stored.`,
		Example: `  streambus profile add local -b 127.0.0.1:9092
  streambus profile add prod -b kafka1:9093 --tls --sasl-user me --sasl-password-file ~/.kafka-password
  streambus profile add local -b 127.0.0.1:19092 --replace`,
		Args:              takes(1, 1),
		ValidArgsFunction: cobra.NoFileCompletions,
	}
	c.Flags().StringSliceVarP(&a.bootstrap, "bootstrap", "b", []string{operations.DefaultBootstrap}, "bootstrap servers, host:port,...")
	_ = c.RegisterFlagCompletionFunc("bootstrap", cobra.NoFileCompletions)
	c.Flags().BoolVar(&replace, "replace", false, "replace an existing profile")
	a.clientSettings(c)
	return a.changeProfiles(c, func(p *cli.Profiles, name string) error {
		n := &a.connection
		profile := cli.Profile{Bootstrap: a.bootstrap, ClientID: n.clientID, TLS: n.tls, SASL: n.sasl}
		if err := a.keepPassword(c, &profile.SASL); err != nil {
			return err
		}
		if err := anywhere(&profile.TLS.CA, &profile.TLS.Cert, &profile.TLS.Key, &profile.SASL.PasswordFile, &profile.SASL.Kerberos.Keytab); err != nil {
			return err
		}
		return p.Put(name, profile, replace)
	})
}

// anywhere makes paths absolute, so that the profile works in every directory.
func anywhere(names ...*string) error {
	for _, name := range names {
		if *name == "" {
			continue
		}
		full, err := filepath.Abs(*name)
		if err != nil {
			return err
		}
		*name = full
	}
	return nil
}

// keepPassword stores a password in the profile that it reads from standard input.
func (a *app) keepPassword(c *cobra.Command, s *operations.SASL) error {
	if s.PasswordFile == "-" {
		password, err := a.readPassword(c.Context(), "-")
		if err != nil {
			return err
		}
		s.PasswordFile = ""
		s.Password = password
		if s.Password == "" {
			return usage(c, errors.New("no password on standard input"))
		}
	}
	if s.User == "" && *s != (operations.SASL{}) && !s.UsesKerberos() && !mskiam.Is(s.Mechanism) && !strings.EqualFold(s.Mechanism, "OAUTHBEARER") {
		return usage(c, errors.New("SASL authentication requires --sasl-user"))
	}
	return nil
}

func newProfileUse(a *app) *cobra.Command {
	return a.changeProfiles(&cobra.Command{
		Use:               "use NAME",
		Short:             "Set the current profile",
		Example:           "  streambus profile use prod",
		Args:              takes(1, 1),
		ValidArgsFunction: a.firstProfile,
	}, func(p *cli.Profiles, name string) error { return p.Use(name) })
}

func newProfileRemove(a *app) *cobra.Command {
	return a.changeProfiles(&cobra.Command{
		Use:               "remove NAME",
		Short:             "Delete a profile",
		Example:           "  streambus profile remove prod",
		Args:              takes(1, 1),
		ValidArgsFunction: a.firstProfile,
	}, func(p *cli.Profiles, name string) error { return p.Remove(name) })
}

func (a *app) firstProfile(c *cobra.Command, args []string, prefix string) ([]string, cobra.ShellCompDirective) {
	if len(args) > 0 {
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	return a.profileNames(c, args, prefix)
}
