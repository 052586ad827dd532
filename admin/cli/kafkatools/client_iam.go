package kafkatools

import (
	"maps"
	"slices"

	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/security"
	"github.com/streambus/streambus/security/mskiam"
)

// The classes of Amazon's library aws-msk-iam-auth whose function is built in.
const (
	iamLoginModule     = "software.amazon.msk.auth.iam.IAMLoginModule"
	iamCallbackHandler = "software.amazon.msk.auth.iam.IAMClientCallbackHandler"
)

// iamLogin reads the options of iamLoginModule. It rejects those that it does not apply, because they may select another identity.
func iamLogin(module security.LoginModule) (operations.SASL, error) {
	if module.Class != iamLoginModule {
		return operations.SASL{}, configError("sasl.mechanism", mskiam.Mechanism, "it needs the JAAS login module "+iamLoginModule)
	}
	var a operations.AWS
	fields := map[string]*string{
		"awsProfileName": &a.Profile, "awsRoleArn": &a.RoleARN, "awsRoleSessionName": &a.SessionName, "awsRoleExternalId": &a.ExternalID,
		"awsStsRegion": &a.STSRegion,
	}
	namesIdentity := module.Options["awsProfileName"].Reveal()+module.Options["awsRoleArn"].Reveal() != ""
	// These values describe what the tools do anyway. A named identity never falls back to the default one.
	fixed := map[string]string{"awsDebugCreds": "false", "awsShouldUseFips": "false", "awsAddDefaultProviders": "true"}
	if namesIdentity {
		fixed["awsAddDefaultProviders"] = "false"
	}
	for _, name := range slices.Sorted(maps.Keys(module.Options)) {
		switch value := module.Options[name].Reveal(); {
		case value == "":
			return operations.SASL{}, configError("sasl.jaas.config", "[hidden]", "the option "+name+" is empty")
		case fields[name] != nil:
			*fields[name] = value
		case fixed[name] == "":
			return operations.SASL{}, configError("sasl.jaas.config", "[hidden]", "the option "+name+" is not supported: remove it")
		case fixed[name] != value:
			return operations.SASL{}, configError("sasl.jaas.config", "[hidden]", "only "+name+"="+fixed[name]+" is supported here: remove the option")
		}
	}
	if a.RoleARN != "" && a.SessionName == "" {
		a.SessionName = "aws-msk-iam-auth" // the library's default, which a trust policy may require
	}
	return operations.SASL{Mechanism: mskiam.Mechanism, AWS: a}, nil
}
