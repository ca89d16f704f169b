# A three-server ensemble on one host, for evaluation. Clients connect to 127.0.0.1:2181-2183.
#
#     packaging/image/build && docker compose --file packaging/image/compose.yaml up
name: quorate

x-server: &server
  image: ${QUORATE_IMAGE:-quorate}
  restart: always
  # The time allowed for a graceful shutdown, which takes less than 7 seconds.
  stop_grace_period: 15s
  healthcheck:
    # A server is healthy if it is serving clients.
    test: [CMD, zkServer.sh, status]
    interval: 10s
    timeout: 10s
    start_period: 30s
  environment:
    # Each server finds its id by its host name.
    QUORATE_JOIN: &members zoo1,zoo2,zoo3
  # An image without --join rejects this command. It would ignore the variable, and serve alone.
  command: [quorate, serve, /conf/zoo.cfg, --join, *members]
  user: zookeeper

services:
  zoo1:
    <<: *server
    hostname: zoo1
    ports: ["127.0.0.1:2181:2181"]
    volumes: ["data1:/data", "datalog1:/datalog"]
  zoo2:
    <<: *server
    hostname: zoo2
    ports: ["127.0.0.1:2182:2181"]
    volumes: ["data2:/data", "datalog2:/datalog"]
  zoo3:
    <<: *server
    hostname: zoo3
    ports: ["127.0.0.1:2183:2181"]
    volumes: ["data3:/data", "datalog3:/datalog"]

volumes: {data1: , data2: , data3: , datalog1: , datalog2: , datalog3: }
