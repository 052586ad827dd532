package operations

// MetadataReleases returns the name of each level of metadata.version, such as 4.0-IV3 for 25.
func MetadataReleases() map[int16]string {
	names := make(map[int16]string, len(metadataReleases))
	for i, name := range metadataReleases {
		names[int16(firstRelease+i)] = name
	}
	return names
}
