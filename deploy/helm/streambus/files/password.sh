# The password of $user is in the Secret's key "password", or else in the list of initial users.
export STREAMBUS_SASL_PASSWORD=
if [ -f /etc/streambus/users/password ]; then
  STREAMBUS_SASL_PASSWORD=$(tr -d '\r\n' </etc/streambus/users/password)
elif [ -f /etc/streambus/users/users ]; then
  STREAMBUS_SASL_PASSWORD=$(sed -n 's/^.*SCRAM-SHA-512=\[\(.*\)\][[:space:]]*$/,\1,/p' /etc/streambus/users/users |
    grep -F -e ",name=$user," -e ",name=\"$user\"," | sed -n 's/.*,password=\([^,]*\),.*/\1/p' | sed 's/^"\(.*\)"$/\1/')
fi
