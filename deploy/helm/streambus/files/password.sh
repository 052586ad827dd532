# The password of $user is in the Secret's key "password", or else in the list of initial users.
# decode accepts byte order marks, CR line ends, and ASCII characters in UTF-16.
decode() { LC_ALL=C tr -d '\000\376\377' <"$1" | tr '\r' '\n' | sed "1s/^$(printf '\357\273\277')//"; }
export STREAMBUS_SASL_PASSWORD=
if [ -f /etc/streambus/users/password ]; then
  STREAMBUS_SASL_PASSWORD=$(decode /etc/streambus/users/password | tr -d '\n')
elif [ -f /etc/streambus/users/users ]; then
  STREAMBUS_SASL_PASSWORD=$(decode /etc/streambus/users/users | sed -n 's/^.*SCRAM-SHA-512=\[\(.*\)\][[:space:]]*$/,\1,/p' |
    grep -F -e ",name=$user," -e ",name=\"$user\"," | sed -n 's/.*,password=\([^,]*\),.*/\1/p' | sed 's/^"\(.*\)"$/\1/')
fi
