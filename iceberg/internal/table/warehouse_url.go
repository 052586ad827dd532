package table

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"os"
	"path"
	"strconv"
	"strings"
	"unicode"
)

// parseWarehouseURL returns the URI under which query engines know an object store, and the properties that they need for it.
// It falls back to the same environment variables as objstore.Open.
func parseWarehouseURL(address string) (base string, config map[string]string, err error) {
	u, err := url.Parse(address)
	if err != nil {
		return "", nil, errors.New("invalid URL")
	}
	prefix := strings.TrimSuffix(path.Clean("/"+u.Path), "/")
	// Engines use locations literally, so spaces stay unescaped. They disagree about these characters.
	if strings.ContainsAny(prefix, `?#%*[\`) || strings.ContainsFunc(prefix, unicode.IsControl) {
		return "", nil, fmt.Errorf(`query engines cannot read the path %q; choose one without ? # %% * [ \ and control characters`, prefix)
	}
	base = u.Scheme + "://" + u.Host + prefix
	config = map[string]string{}
	options := u.Query()
	switch u.Scheme {
	case "file":
	case "s3":
		config["s3.endpoint"] = cmp.Or(options.Get("endpoint"), os.Getenv("AWS_ENDPOINT_URL_S3"), os.Getenv("AWS_ENDPOINT_URL"))
		config["s3.region"] = cmp.Or(options.Get("region"), os.Getenv("AWS_REGION"), os.Getenv("AWS_DEFAULT_REGION"))
		config["client.region"] = config["s3.region"]
		if pathStyle, err := strconv.ParseBool(options.Get("path-style")); err == nil {
			config["s3.path-style-access"] = strconv.FormatBool(pathStyle)
		} else if config["s3.endpoint"] != "" {
			config["s3.path-style-access"] = "true"
		}
	case "gs":
		config["gcs.service.host"] = options.Get("endpoint")
	case "azblob":
		account, err := findAzureAccount(options)
		if err != nil {
			return "", nil, err
		}
		base = "abfss://" + u.Host + "@" + account.host() + prefix
		config = account.clientConfig()
	default:
		return "", nil, errors.New("the URL scheme must be one of azblob, file, gs, s3")
	}
	maps.DeleteFunc(config, func(_, value string) bool { return value == "" })
	return base, config, nil
}
