name: Set up the clients' runtimes
description: Puts the JDK, Maven, Node.js and Python that compat-tests/setup.sh requires into PATH.

runs:
  using: composite
  steps:
    - uses: actions/setup-java@v5
      with:
        distribution: temurin
        java-version: 25
    - uses: actions/setup-node@v5
      with:
        node-version: 26
    - uses: actions/setup-python@v6
      with:
        python-version-file: .python-version
    # The runner's own Maven, of any version, downloads the required one.
    - shell: bash
      env:
        VERSION: 3.10.3
      run: |
        cd "$RUNNER_TEMP"
        mvn -q -B dependency:copy "-Dartifact=org.apache.maven:apache-maven:$VERSION:tar.gz:bin" -DoutputDirectory=.
        tar -xzf "apache-maven-$VERSION-bin.tar.gz"
        echo "$PWD/apache-maven-$VERSION/bin" >>"$GITHUB_PATH"
