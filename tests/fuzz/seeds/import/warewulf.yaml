nodeprofiles:
  default: {ipmi: {username: u}}
nodes:
  n1:
    profiles: [default]
    network devices:
      e: {ipaddr: 10.0.0.1}
