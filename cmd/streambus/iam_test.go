package main

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kfake"

	"github.com/streambus/streambus/internal/testing/msktest"
)

func TestCommandsLogInWithIAM(t *testing.T) {
	backend, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.SeedTopics(1, "orders"))
	if err != nil {
		t.Fatal(err)
	}
	defer backend.Close()
	const role = `awsRoleArn="` + msktest.Role + `" awsRoleExternalId="` + msktest.ExternalID + `"`
	const flags, tool = "topic list -b ADDR --tls-ca CA --sasl-mechanism AWS_MSK_IAM", "kafka-topics --list --bootstrap-server ADDR --command-config FILE"
	const add = "profile add msk -b ADDR --tls-ca CA --sasl-mechanism AWS_MSK_IAM --sasl-aws-role-arn " + msktest.Role + " --sasl-aws-external-id " + msktest.ExternalID
	for name, c := range map[string]struct{ commands, env, options, properties, key, err string }{
		"flags":             {commands: flags, key: msktest.Key},
		"AWS profile":       {commands: flags + " --sasl-aws-profile other", key: msktest.ProfileKey},
		"profile with role": {commands: add + ";profile show;profile show -o json;topic list", key: "ROLE-1"},
		"stock file":        {commands: tool, key: msktest.Key},
		"doctor":            {commands: "doctor -b ADDR --command-config FILE;topic list -b ADDR --command-config FILE", key: msktest.Key},
		"file for commands": {commands: "topic list -b ADDR --command-config FILE", options: `awsProfileName="other"`, key: msktest.ProfileKey},
		"file with role":    {commands: tool, options: role + ` awsStsRegion="eu-test-2" awsAddDefaultProviders="false"`, key: "ROLE-1"},

		"wrong secret":        {commands: flags, env: "AWS_SECRET_ACCESS_KEY=hush", err: "wrong signature"},
		"wrong region":        {commands: flags, env: "AWS_REGION=eu-test-2", err: "wrong scope"},
		"no region":           {commands: flags, env: "AWS_REGION=", err: "set AWS_REGION"},
		"no credentials":      {commands: tool, env: "AWS_ACCESS_KEY_ID=", err: "no AWS_ACCESS_KEY_ID"},
		"unknown profile":     {commands: tool, options: `awsProfileName="typo"`, err: `"typo": not found`},
		"denied role":         {commands: tool, options: `awsRoleArn="` + msktest.Role + `"`, err: "Not authorized"},
		"profile and role":    {commands: tool, options: role + ` awsProfileName="other"`, err: "not both"},
		"unsupported option":  {commands: tool, options: role + ` awsRoleSecretAccessKey="hush"`, err: "awsRoleSecretAccessKey is not supported"},
		"unsupported value":   {commands: tool, options: `awsShouldUseFips=true`, err: "only awsShouldUseFips=false"},
		"other handler":       {commands: tool, properties: "sasl.client.callback.handler.class=a.B", err: "can't be loaded"},
		"file without TLS":    {commands: tool, properties: "security.protocol=SASL_PLAINTEXT", err: "needs security.protocol=SASL_SSL"},
		"flags without TLS":   {commands: "topic list -b ADDR --sasl-mechanism AWS_MSK_IAM", err: "needs TLS"},
		"profile without TLS": {commands: "profile add msk -b ADDR --sasl-mechanism AWS_MSK_IAM", err: "needs TLS"},
		"user":                {commands: flags + " --sasl-user me", err: "remove the SASL user"},
		"other mechanism":     {commands: "topic list -b ADDR --sasl-aws-profile other", err: "need --sasl-mechanism AWS_MSK_IAM"},
		"link with a profile": {commands: "profile add msk -b ADDR --tls --sasl-mechanism AWS_MSK_IAM --sasl-aws-profile other;link create l --mode standby --from-profile msk", err: "nodes' AWS credentials"},
		"missing key store":   {commands: tool, properties: "ssl.keystore.location=/absent.jks", err: "client properties: "},
	} {
		t.Run(name, func(t *testing.T) {
			msk := msktest.Start(t, backend.ListenAddrs()[0])
			t.Setenv("XDG_CONFIG_HOME", t.TempDir())
			if variable, value, ok := strings.Cut(c.env, "="); ok {
				t.Setenv(variable, value)
			}
			file := filepath.Join(t.TempDir(), "client.properties")
			err := os.WriteFile(file, []byte("security.protocol = SASL_SSL\nsasl.mechanism = AWS_MSK_IAM\n"+
				"sasl.jaas.config = software.amazon.msk.auth.iam.IAMLoginModule required "+c.options+";\n"+
				"sasl.client.callback.handler.class = software.amazon.msk.auth.iam.IAMClientCallbackHandler\n"+
				"ssl.truststore.type=PEM\nssl.truststore.location="+msk.CAFile+"\n"+c.properties), 0o600)
			if err != nil {
				t.Fatal(err)
			}
			var out, errs strings.Builder
			code := 0
			for command := range strings.SplitSeq(strings.NewReplacer("ADDR", msk.Addr, " CA ", " "+msk.CAFile+" ", "FILE", file).Replace(c.commands), ";") {
				code = max(code, run(strings.Fields(command), stdio{out: &out, err: &errs}))
			}
			text := out.String() + errs.String()
			loggedIn := msk.Saw(func(s msktest.Session) bool { return slices.Contains(s.Keys, c.key) })
			switch {
			case strings.Contains(text, "hush"):
				t.Errorf("a secret is shown: %s", text)
			case c.err == "" && (code != 0 || !loggedIn || !strings.Contains(text, "orders") || errs.Len() > 0):
				t.Errorf("exit code %d, login with %s: %v\n%s", code, c.key, loggedIn, text)
			case c.err != "" && (code == 0 || !strings.Contains(text, c.err)):
				t.Errorf("exit code %d, want %q in\n%s", code, c.err, text)
			}
		})
	}
}
