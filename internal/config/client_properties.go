package config

// ResolveClientProperties replaces ${provider:...} references in the properties of a client, in place, with the providers that config.providers
// lists. As in Kafka, a reference that can't be resolved stays literal. The result has the reason for each property in which a listed provider
// found no value. An empty environment variable counts as unset.
func ResolveClientProperties(values map[string]string, getenv func(string) string, readFile func(string) ([]byte, error)) (missing map[string]string, err error) {
	sources := Sources{ReadFile: readFile}
	var settings []setting
	for key, text := range values {
		settings = append(settings, setting{key: key, text: text, source: "client properties"})
		for _, parts := range reference.FindAllStringSubmatch(text, -1) {
			if value := getenv(parts[3]); value != "" {
				sources.Environ = append(sources.Environ, parts[3]+"="+value)
			}
		}
	}
	providers, err := sources.resolve(settings)
	if err != nil {
		return nil, err
	}
	missing = map[string]string{}
	for key, text := range values {
		s := setting{key: key, text: text}
		s.resolve(&Key{}, providers)
		values[key] = s.text
		if s.missing {
			missing[key] = s.unresolved
		}
	}
	return missing, nil
}
