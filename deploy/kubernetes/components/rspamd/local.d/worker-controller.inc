bind_socket = "*:11334";
# From the variable RSPAMD_PASSWORD, without the line end that a file adds. This form of a text has no escapes.
password = <<END
{= env.PASSWORD|replace("[\r\n]+$", "") =}
END
