package table

import (
	"cmp"
	"errors"
	"net/url"
	"os"
	"strings"
)

const azurePublicSuffix = "core.windows.net"

// azureAccount is the storage account that objstore.Open uses for a URL.
type azureAccount struct {
	name     string
	suffix   string   // of the cloud's host names
	endpoint *url.URL // of the Blob service, if that is not https://<name>.blob.<suffix>
}

func findAzureAccount(options url.Values) (azureAccount, error) {
	name := cmp.Or(options.Get("account"), os.Getenv("AZURE_STORAGE_ACCOUNT"))
	if text := os.Getenv("AZURE_STORAGE_CONNECTION_STRING"); text != "" && !options.Has("account") && !options.Has("endpoint") {
		return parseConnectionString(text, name)
	}
	if name == "" {
		return azureAccount{}, errors.New("the storage account is missing: set the option account")
	}
	return newAzureAccount(name, azurePublicSuffix, options.Get("endpoint")), nil
}

// parseConnectionString uses defaultName only if the string reveals no account.
func parseConnectionString(text, defaultName string) (azureAccount, error) {
	settings := map[string]string{}
	for setting := range strings.SplitSeq(text, ";") {
		key, value, _ := strings.Cut(setting, "=")
		settings[key] = value
	}
	name := cmp.Or(settings["AccountName"], accountOfEndpoint(settings["BlobEndpoint"]), defaultName)
	if name == "" {
		return azureAccount{}, errors.New("the storage account is missing: add AccountName to AZURE_STORAGE_CONNECTION_STRING")
	}
	suffix := cmp.Or(settings["EndpointSuffix"], azurePublicSuffix)
	endpoint := cmp.Or(settings["BlobEndpoint"], cmp.Or(settings["DefaultEndpointsProtocol"], "https")+"://"+name+".blob."+suffix)
	return newAzureAccount(name, suffix, endpoint), nil
}

// accountOfEndpoint returns the account in a host name or, as with emulators, in the path.
func accountOfEndpoint(endpoint string) string {
	u, err := url.Parse(endpoint)
	if err != nil {
		return ""
	}
	if labels := strings.Split(u.Host, "."); strings.Contains(u.Host, ".blob.") {
		return labels[0]
	}
	name, _, _ := strings.Cut(strings.TrimPrefix(u.Path, "/"), "/")
	return name
}

func newAzureAccount(name, suffix, endpoint string) azureAccount {
	a := azureAccount{name: name, suffix: suffix}
	u, err := url.Parse(endpoint)
	if err != nil || u.Host == "" {
		return a
	}
	cloud, standard := strings.CutPrefix(u.Host, name+".blob.")
	if standard {
		a.suffix = cloud
	}
	if !standard || u.Scheme != "https" {
		a.endpoint = &url.URL{Scheme: u.Scheme, Host: u.Host, Path: strings.TrimSuffix(u.Path, "/")} // without a signature
	}
	return a
}

func (a azureAccount) host() string { return a.name + ".dfs." + a.suffix }

// clientConfig returns the properties for Java, adlfs and Arrow. Java's "connection string" is an endpoint.
func (a azureAccount) clientConfig() map[string]string {
	config := map[string]string{}
	switch e := a.endpoint; {
	case e != nil:
		config["adls.connection-string."+a.name] = e.String()
		for _, service := range []string{"blob", "dfs"} {
			config["adls."+service+"-storage-authority"] = e.Host
			config["adls."+service+"-storage-scheme"] = e.Scheme
		}
	case a.suffix != azurePublicSuffix:
		config["adls.account-host"] = a.name + ".blob." + a.suffix
		config["adls.blob-storage-authority"] = ".blob." + a.suffix
		config["adls.dfs-storage-authority"] = ".dfs." + a.suffix
	}
	return config
}

// formerAzureBase returns the URI that release 0.4.0 has written for base, if that is another one. It named the public cloud whatever the
// connection string said, and tables keep their paths.
func formerAzureBase(base string) string {
	container, rest, _ := strings.Cut(base, "@")
	account, rest, _ := strings.Cut(rest, ".dfs.")
	suffix, path, _ := strings.Cut(rest, "/")
	if !strings.HasPrefix(base, "abfss://") || suffix == azurePublicSuffix {
		return ""
	}
	return container + "@" + account + ".dfs." + azurePublicSuffix + "/" + path
}
