# What the sweep's clusters hold, and how to run the rows that need more than their name.
#
# A step is one of:
#   METHOD PATH [BODY]       an HTTP request
#   broker ARGS [< INPUT]    a command
#   kafka NAME JSON          a request, with the field names of franz-go's kmsg
#   sqs OPERATION JSON
#   go|node|python CALL      a call of a library, as libraries.go describes
#
# After " => " follows a text that the response must contain. An event stream is read up to it.
#
# $name is one of the names below, a temporary object, or a field of the latest response that has it.
# ${name...} lists all values of that field, and $n numbers the repetition.
# $thousand is that many records, and $recent the time between "population" and "finish".

# The objects that rows ask about, by the name of a path parameter or a command's argument.
names:
  topic: events
  partition: "0"
  group: readers
  consumer: readers
  queue: workers
  schedule: schedule-0
  name: schedule-0
  user: user-0
  principal: user-0
  subject: subject-0
  version: "1"
  cluster: skein
  ordinal: "0"
  operator_password: sweep-operator
  kafka_group: kafka-group-0
  sqs_queue: sqs-0
  schema: '{"schema":"\"string\""}'
  ten: "0 1 2 3 4 5 6 7 8 9"

# In the working directory of commands, beside password.txt, skein.yaml and topics.yaml.
files:
  schema.avsc: '"string"'

# The sweep logs in as the operator, so that its requests pay for the ACLs, which a superuser's do not.
setup:
  - PUT /v1/users/operator {"password":"$operator_password"}
  - >-
    POST /v1/acls {"acls":[{"principal":"operator","resource":"cluster","operation":"all"},
    {"principal":"operator","resource":"topic","name":"*","operation":"all"},
    {"principal":"operator","resource":"group","name":"*","operation":"all"},
    {"principal":"operator","resource":"transactional-id","name":"*","operation":"all"},
    {"principal":"operator","resource":"subject","name":"*","operation":"all"},
    {"principal":"operator","resource":"schedule","name":"*","operation":"all"}]}
  - POST /v1/topics {"name":"events","partitions":3}
  - POST /v1/topics {"name":"tasks","partitions":3}
  - POST /v1/topics {"name":"inbox","partitions":3}
  - PUT /v1/queues/workers {"topics":["tasks"]}
  - POST /v1/topics {"name":"history","partitions":3}
  - POST /v1/topics {"name":"chores","partitions":3}
  - PUT /v1/queues/veterans {"topics":["chores"]}
  - PUT /v1/queues/laggards {"topics":["chores"],"from":"earliest"}
  - POST /v1/tokens {"user":"operator"}

# Each entry runs as often as the cluster's size, divided by "every".
population:
  - steps:
      - POST /v1/topics {"name":"jobs-$n","partitions":3}
      - PUT /v1/queues/queue-$n {"topics":["jobs-$n"]}
      - POST /v1/topic/jobs-$n/messages?split=json $ten
      - POST /v1/queues/queue-$n/receive?topic=jobs-$n&maxRecords=5&wait=10s
      - POST /v1/queues/queue-$n/ack {"receipts":[${receipt...}]}
  - steps:
      - sqs CreateQueue {"QueueName":"sqs-$n"}
      - sqs SendMessage {"QueueUrl":"$sqs_url/sqs-$n","MessageBody":"job"}
  - steps:
      - POST /v1/topics {"name":"stream-$n","partitions":3}
      - POST /v1/topic/stream-$n/messages?split=json&partition=0 $ten
      - PUT /v1/consumer/register?consumerId=member-$n&group=group-$n&topic=stream-$n&from=earliest
      - POST /v1/consumer/poll?consumerId=member-$n&format=json&wait=10s
      - POST /v1/consumer/goodbye?consumerId=member-$n&ack=$pollId
  - steps:
      - POST /v1/topics {"name":"kafka-$n","partitions":3}
      - POST /v1/topic/kafka-$n/messages?split=json&partition=0 $ten
      - kafka OffsetCommit {"Group":"kafka-group-$n","Topics":[{"Topic":"kafka-$n","Partitions":[{"Partition":0,"Offset":10}]}]}
  - steps:
      - PUT /v1/schedules/schedule-$n {"topic":"jobs-$n","value":{},"cron":"0 0 29 2 *"}
      - POST /registry/subjects/subject-$n/versions {"schema":"{\"type\":\"fixed\",\"name\":\"f$n\",\"size\":1}"}
  - every: 5 # hashing a password is slow on purpose
    steps:
      - PUT /v1/users/user-$n {"password":"sweep-user"}
      - POST /v1/tokens {"user":"user-$n"}
      - POST /v1/acls {"acls":[{"principal":"user-$n","resource":"topic","name":"jobs-$n","operation":"read"}]}
      - PUT /v1/quotas {"principal":"user-$n","connections":100}
  - inOrder: true # the history of the objects that rows ask about
    steps:
      - POST /v1/topic/events/messages?split=json&partition=0 $ten $ten $ten $ten $ten
      - POST /v1/topic/tasks/messages?split=json&partition=0 $ten $ten $ten $ten $ten
      - POST /v1/queues/workers/receive?topic=tasks&maxRecords=50&wait=10s
      - POST /v1/queues/workers/ack {"receipts":[${receipt...}]}
  - inOrder: true # a long history, for the rows whose names end with "history"
    steps:
      - POST /v1/topic/history/messages?split=json&partition=0&key=user-$n $thousand
      - POST /v1/topic/chores/messages?split=json&partition=0 $thousand
      - POST /v1/queues/veterans/receive?topic=chores&maxRecords=1000&wait=10s => "n":999,
      - POST /v1/queues/veterans/ack {"receipts":[${receipt...}]}

# The same backlog and dead letters in both clusters, so that the responses are alike.
finish:
  - PUT /v1/consumer/register?consumerId=reader&group=readers&topic=events&from=latest
  - POST /v1/topic/events/messages?split=json&partition=0 $ten
  - POST /v1/consumer/poll?consumerId=reader&format=json&wait=10s
  - POST /v1/consumer/nack?consumerId=reader {"ack":"$pollId","dead":true}
  - POST /v1/consumer/goodbye?consumerId=reader&ack=$pollId
  - POST /v1/topic/tasks/messages?split=json&partition=0 $ten $ten
  - POST /v1/queues/workers/receive?topic=tasks&maxRecords=10&wait=10s
  - POST /v1/queues/workers/nack {"receipts":[${receipt...}],"dead":true,"reason":"failed"}
  - POST /v1/topic/history/messages?split=json&partition=0 $thousand
  - POST /v1/topic/history/messages?partition=0&key=ann "needle"
  - &addChore POST /v1/topic/chores/messages?partition=0 "needle"
  - &takeChore POST /v1/queues/veterans/receive?topic=chores&wait=10s => needle
  - &ackChore POST /v1/queues/veterans/ack {"receipts":["$receipt"]}
  - POST /v1/backups

# A row that names one of these gets it for one run. A request that can change its object gets a spare.
temporary:
  new_topic:
    remove: [DELETE /v1/topics/$new_topic]
  new_queue:
    remove: [DELETE /v1/queues/$new_queue]
  new_sqs_queue:
    remove: ['sqs DeleteQueue {"QueueUrl":"$sqs_url/$new_sqs_queue"}']
  new_user:
    remove: [DELETE /v1/users/$new_user]
  spare_topic:
    create: ['POST /v1/topics {"name":"$spare_topic","partitions":1}']
    remove: [DELETE /v1/topics/$spare_topic]
  spare_queue: # with one job, in a topic of the same name
    create:
      - POST /v1/topics {"name":"$spare_queue","partitions":1}
      - PUT /v1/queues/$spare_queue {"topics":["$spare_queue"]}
      - POST /v1/topic/$spare_queue/messages {}
    remove: [DELETE /v1/queues/$spare_queue, DELETE /v1/topics/$spare_queue, DELETE /v1/topics/dlq.$spare_queue]
  spare_sqs_queue: # with one message
    create:
      - sqs CreateQueue {"QueueName":"$spare_sqs_queue"}
      - sqs SendMessage {"QueueUrl":"$sqs_url/$spare_sqs_queue","MessageBody":"job"}
    remove: ['sqs DeleteQueue {"QueueUrl":"$sqs_url/$spare_sqs_queue"}']
  spare_group: # without members
    create:
      - PUT /v1/consumer/register?consumerId=$spare_group&group=$spare_group&topic=stream-0&from=earliest
      - POST /v1/consumer/poll?consumerId=$spare_group&format=json&wait=10s
      - POST /v1/consumer/goodbye?consumerId=$spare_group&ack=$pollId
    remove: [DELETE /v1/groups/$spare_group]
  spare_kafka_group:
    create: ['kafka OffsetCommit {"Group":"$spare_kafka_group","Topics":[{"Topic":"kafka-0","Partitions":[{"Offset":1}]}]}']
    remove: [DELETE /v1/groups/$spare_kafka_group]
  spare_member: # of a group of the same name
    create: ["PUT /v1/consumer/register?consumerId=$spare_member&group=$spare_member&topic=stream-0&from=earliest"]
    remove: ["POST /v1/consumer/goodbye?consumerId=$spare_member&commit=false", DELETE /v1/groups/$spare_member]
  new_member:
    remove: ["POST /v1/consumer/goodbye?consumerId=$new_member&commit=false", DELETE /v1/groups/$new_member]
  spare_schedule:
    create: ['PUT /v1/schedules/$spare_schedule {"topic":"inbox","value":{},"cron":"0 0 29 2 *"}']
    remove: [DELETE /v1/schedules/$spare_schedule]
  spare_subject:
    create: [POST /registry/subjects/$spare_subject/versions $schema]
    remove: [DELETE /registry/subjects/$spare_subject, "DELETE /registry/subjects/$spare_subject?permanent=true"]
  spare_user:
    create: ['PUT /v1/users/$spare_user {"password":"sweep-user"}']
    remove: [DELETE /v1/users/$spare_user]

# Only "run" is measured. "scope" is one or all. A name with ", " adds a variant of a row.
recipes:
  # Routes: records and consumers
  POST /v1/topic/{topic}/messages:
    run: POST /v1/topic/inbox/messages {}
  POST /v1/topic/{topic}/writes:
    run: POST /v1/topic/inbox/writes [{"record":{"value":1}}]
  POST /v1/transactions:
    run: POST /v1/transactions [{"topic":"inbox","value":1}]
  GET /v1/transactions/{id}:
    before: &openTransaction
      - kafka InitProducerID {"TransactionalID":"transaction","TransactionTimeoutMillis":60000}
      - kafka AddOffsetsToTxn {"TransactionalID":"transaction","ProducerID":$ProducerID,"ProducerEpoch":$ProducerEpoch,"Group":"$kafka_group"}
    run: GET /v1/transactions/transaction
    after: &abortTransaction [POST /v1/transactions/transaction/abort]
  POST /v1/transactions/{id}/abort:
    before: *openTransaction
    run: POST /v1/transactions/transaction/abort
  GET /v1/topic/{topic}/partitions/{partition}/records:
    run: GET /v1/topic/$topic/partitions/0/records?last=10
  PUT /v1/consumer/register:
    run: PUT /v1/consumer/register?consumerId=$new_member&group=$new_member&topic=stream-0
  POST /v1/consumer/register:
    run: POST /v1/consumer/register?consumerId=$new_member&group=$new_member&topic=stream-0
  POST /v1/consumer/poll:
    run: &poll POST /v1/consumer/poll?consumerId=$spare_member&format=json&wait=10s
  POST /v1/consumer/commit:
    before: [*poll]
    run: POST /v1/consumer/commit?consumerId=$spare_member&ack=$pollId
  POST /v1/consumer/nack:
    before: [*poll]
    run: POST /v1/consumer/nack?consumerId=$spare_member&ack=$pollId
  POST /v1/consumer/heartbeat:
    run: POST /v1/consumer/heartbeat?consumerId=$spare_member
  POST /v1/consumer/goodbye:
    before: [*poll]
    run: POST /v1/consumer/goodbye?consumerId=$spare_member&ack=$pollId

  # Routes: queues and schedules
  PUT /v1/queues/{queue}:
    run: PUT /v1/queues/$new_queue {"topics":["$spare_topic"]}
  PATCH /v1/queues/{queue}:
    run: PATCH /v1/queues/$spare_queue {"maxDeliveries":7}
  POST /v1/queues/{queue}/receive:
    run: &receive POST /v1/queues/$spare_queue/receive?topic=$spare_queue&wait=10s
  POST /v1/queues/{queue}/ack:
    before: [*receive]
    run: POST /v1/queues/$spare_queue/ack {"receipts":["$receipt"]}
  POST /v1/queues/{queue}/nack:
    before: [*receive]
    run: &nack POST /v1/queues/$spare_queue/nack {"receipts":["$receipt"],"delay":"1h"}
  POST /v1/queues/{queue}/extend:
    before: [*receive]
    run: POST /v1/queues/$spare_queue/extend {"receipts":["$receipt"],"lease":"5m"}
  GET /v1/queues/{queue}/jobs, finished:
    run: GET /v1/queues/$queue/jobs?state=recent&limit=10
  GET /v1/queues/{queue}/jobs/{id}:
    before: &findJob [GET /v1/queues/$queue/jobs]
  POST /v1/queues/{queue}/jobs/{id}/cancel:
    before: &findSpareJob [GET /v1/queues/$spare_queue/jobs]
  POST /v1/queues/{queue}/jobs/{id}/retry:
    before: &failJob [GET /v1/queues/$spare_queue/jobs, *receive, *nack]
  POST /v1/queues/{queue}/dead-letters/retry:
    run: POST /v1/queues/$queue/dead-letters/retry?all=true&dryRun=true
  POST /v1/queues/{queue}/dead-letters/discard:
    run: POST /v1/queues/$queue/dead-letters/discard?all=true&dryRun=true
  PUT /v1/schedules/{name}:
    run: PUT /v1/schedules/$spare_schedule {"topic":"inbox","value":1,"cron":"0 0 29 2 *"}
  PATCH /v1/schedules/{name}:
    run: PATCH /v1/schedules/$spare_schedule {"paused":true}
  DELETE /v1/schedules/{name}:
    run: DELETE /v1/schedules/$spare_schedule
  POST /v1/schedules/{name}/run:
    run: POST /v1/schedules/$spare_schedule/run

  # Routes: topics and groups
  POST /v1/topics:
    run: POST /v1/topics {"name":"$new_topic","partitions":3}
  PUT /v1/topics/{topic}:
    run: PUT /v1/topics/$new_topic
  PATCH /v1/topics/{topic}:
    run: PATCH /v1/topics/$spare_topic {"config":{"retention":"30d"}}
  GET /v1/topics, with sizes:
    run: GET /v1/topics?usage=true => "usage"
  GET /v1/groups/{group}, of Kafka:
    run: GET /v1/groups/$kafka_group
  GET /v1/groups/{group}, of a queue:
    run: GET /v1/groups/$queue
  GET /v1/groups/{group}/lag, of Kafka:
    run: GET /v1/groups/$kafka_group/lag
  GET /v1/groups/{group}/lag, of a queue:
    run: GET /v1/groups/$queue/lag
  DELETE /v1/groups/{group}/topics/{topic}:
    run: DELETE /v1/groups/$spare_group/topics/stream-0
  POST /v1/groups/{group}/seek:
    run: POST /v1/groups/$spare_group/seek {"topic":"stream-0","to":"earliest"}
  PATCH /v1/groups/{group}/config:
    run: PATCH /v1/groups/$spare_group/config {"maxDeliveries":7}
  POST /v1/groups/{group}/redeliver:
    run: POST /v1/groups/$spare_group/redeliver {"topic":"stream-0","partition":0,"offset":0}
  POST /v1/groups/{group}/skip:
    before: &rewind ['POST /v1/groups/$spare_group/seek {"topic":"stream-0","to":"earliest"}']
    run: POST /v1/groups/$spare_group/skip {"topic":"stream-0","partition":0,"offset":0}
  GET /v3/kafka: {scope: one}
  GET /v3/kafka/{cluster}/topic: {scope: all}
  GET /v3/kafka/{cluster}/consumer: {scope: all}
  DELETE /v3/kafka/{cluster}/consumer/{consumer}:
    run: DELETE /v3/kafka/$cluster/consumer/group-0
  DELETE /v3/kafka/{cluster}/consumer/{consumer}/topic/{topic}:
    run: DELETE /v3/kafka/$cluster/consumer/group-0/topic/stream-0

  # Routes: accounts
  GET /v1/whoami: {scope: one}
  PUT /v1/users/{user}:
    run: PUT /v1/users/$new_user {"password":"sweep-user"}
  POST /v1/tokens:
    run: &createToken POST /v1/tokens {"user":"$user"}
    after: [DELETE /v1/tokens/$id]
  DELETE /v1/tokens/{id}:
    before: [*createToken]
  POST /v1/tokens/import:
    before: [*createToken]
    run: POST /v1/tokens/import {"user":"$user","secret":"$secret","expires":"$expires"}
    after: [DELETE /v1/tokens/$id]
  POST /v1/acls:
    run: &addACL POST /v1/acls {"acls":[{"principal":"$user","resource":"topic","name":"inbox","operation":"read"}]}
    after:
      - &removeACL POST /v1/acls/remove {"acls":[{"principal":"$user","resource":"topic","name":"inbox","operation":"read"}]}
  POST /v1/acls/remove:
    before: [*addACL]
    run: *removeACL
  PUT /v1/quotas:
    run: PUT /v1/quotas {"principal":"$user","connections":$n}

  # Routes: the cluster. A broker's status sums up its logs.
  GET /v1/brokers/{ordinal}: {scope: all}
  GET /v1/brokers/{ordinal}/logs: {scope: all}
  GET /v1/brokers/{ordinal}/logs/{topic}/{partition}/sum:
    before: [GET /v1/topics/kafka-0]
    run: GET /v1/brokers/0/logs/$id/0/sum
  PUT /v1/cluster/repair-rate:
    run: PUT /v1/cluster/repair-rate {"bytesPerSecond":100000000}
  POST /v1/backups: {scope: all}
  POST /v1/standby/export:
    run: POST /v1/standby/export {"part":"groups"}
    scope: all
  GET /v1/standby/topics/{topic}/partitions/{partition}:
    before: [GET /v1/topics/tasks]
    run: GET /v1/standby/topics/tasks/partitions/0?topicId=$id
  GET /metrics:
    run: GET $metrics_url
  GET /status: {scope: one}
  GET /healthz/live: {scope: one}
  GET /healthz/ready: {scope: one}

  # Routes: the schema registry
  GET /registry/schemas/ids/{id}: &findSchema
    before: [GET /registry/subjects/$subject/versions/1]
  GET /registry/schemas/ids/{id}/schema: *findSchema
  GET /registry/schemas/ids/{id}/subjects: *findSchema
  GET /registry/schemas/ids/{id}/versions: *findSchema
  GET /registry/schemas/guids/{guid}: *findSchema
  GET /registry/schemas/guids/{guid}/ids: *findSchema
  GET /registry/subjects/{subject}/metadata:
    before: ['POST /registry/subjects/$spare_subject/versions {"schema":"\"string\"","metadata":{"properties":{"k":"v"}}}']
    run: GET /registry/subjects/$spare_subject/metadata?key=k&value=v
  POST /registry/subjects/{subject}:
    run: POST /registry/subjects/$spare_subject $schema
  POST /registry/subjects/{subject}/versions:
    run: POST /registry/subjects/$spare_subject/versions {"schema":"\"bytes\""}
  POST /registry/compatibility/subjects/{subject}/versions:
    run: POST /registry/compatibility/subjects/$subject/versions $schema
  POST /registry/compatibility/subjects/{subject}/versions/{version}:
    run: POST /registry/compatibility/subjects/$subject/versions/1 $schema
  PUT /registry/config:
    run: &setConfig PUT /registry/config {"compatibility":"BACKWARD"}
  DELETE /registry/config:
    before: [*setConfig]
  PUT /registry/config/{subject}:
    run: &setSubjectConfig PUT /registry/config/$spare_subject {"compatibility":"FULL"}
  GET /registry/config/{subject}:
    run: GET /registry/config/$subject?defaultToGlobal=true
  DELETE /registry/config/{subject}:
    before: [*setSubjectConfig]
  PUT /registry/mode:
    run: &setMode PUT /registry/mode {"mode":"READWRITE"}
  DELETE /registry/mode:
    before: [*setMode]
  PUT /registry/mode/{subject}:
    run: &setSubjectMode PUT /registry/mode/$spare_subject {"mode":"READWRITE"}
  GET /registry/mode/{subject}:
    run: GET /registry/mode/$subject?defaultToGlobal=true
  DELETE /registry/mode/{subject}:
    before: [*setSubjectMode]
  DELETE /registry/contexts/{context}:
    before:
      - POST /registry/subjects/:.spare:s/versions $schema
      - DELETE /registry/subjects/:.spare:s
      - DELETE /registry/subjects/:.spare:s?permanent=true
    run: DELETE /registry/contexts/.spare

  # The first request of a stream, a search, a consumer or a worker, behind the long history
  GET /v1/topic/{topic}/stream, from the end of a history:
    run: GET /v1/topic/history/stream => position
  GET /v1/topic/{topic}/stream, from a time in a history:
    run: GET /v1/topic/history/stream?from=$recent => needle
  GET /v1/topic/{topic}/stream, from a record's time in a history:
    run: GET /v1/topic/history/stream?time=$recent&clock=record => needle
  GET /v1/topic/{topic}/stream, of a key from a time in a history:
    run: GET /v1/topic/history/stream?key=ann&from=$recent => needle
  GET /v1/topic/{topic}/stream, of a key in a whole history:
    run: GET /v1/topic/history/stream?key=ann&from=1d => needle
  GET /v1/topic/{topic}/stream, of a new group before a history:
    run: GET /v1/topic/history/stream?group=$new_member&consumerId=$new_member&maxUnacked=1 => "offset"
  GET /v1/topic/{topic}/partitions/{partition}/records, from a time in a history:
    run: GET /v1/topic/history/partitions/0/records?time=$recent&maxRecords=1
  POST /v1/consumer/register, at the end of a history:
    run: POST /v1/consumer/register?consumerId=$new_member&group=$new_member&topic=history&from=latest
  POST /v1/consumer/poll, the first before a history:
    before: ["POST /v1/consumer/register?consumerId=$new_member&group=$new_member&topic=history&from=earliest"]
    run: POST /v1/consumer/poll?consumerId=$new_member&format=json&maxRecords=10&wait=10s => "offset"
  POST /v1/groups/{group}/seek, to a time in a history:
    before: ['POST /v1/groups/$spare_group/seek {"topic":"history","to":"latest"}']
    run: &seekToRecent POST /v1/groups/$spare_group/seek {"topic":"history","to":"time","time":"$recent"}
  POST /v1/groups/{group}/seek, of a queue to a time in a history:
    before: [*addChore, *takeChore, *ackChore, "GET /v1/topic/chores/partitions/0/records?last=1"]
    run: POST /v1/groups/veterans/seek {"topic":"chores","to":"time","time":"$timestamp","force":true}
    after: [*takeChore, *ackChore]
  POST /v1/groups/{group}/seek, of a queue past a history:
    before: [&createBehind 'PUT /v1/queues/$new_queue {"topics":["chores"],"from":"earliest"}']
    run: POST /v1/groups/$new_queue/seek {"topic":"chores","to":"latest"}
    scope: all # it counts the jobs that it drops
  POST /v1/groups/{group}/seek, of a queue back over a history:
    before: ['PUT /v1/queues/$new_queue {"topics":["chores"],"from":"latest"}']
    run: POST /v1/groups/$new_queue/seek {"topic":"chores","to":"earliest"}
  POST /v1/queues/{queue}/receive, after a history:
    before: [*addChore]
    run: *takeChore
    after: [*ackChore]
  POST /v1/queues/{queue}/receive, the first before a history:
    before: [*createBehind]
    run: POST /v1/queues/$new_queue/receive?topic=chores&wait=10s => receipt
  GET /v1/queues/{queue}/jobs/{id}, waiting for a finished job after a history:
    before: &finishChore [*addChore, *takeChore, *ackChore, "GET /v1/queues/veterans/jobs?state=recent&limit=1"]
    run: GET /v1/queues/veterans/jobs/$id?wait=10s => acked
  GET /v1/queues/{queue}/jobs/{id}, waiting in vain behind a history:
    before: *finishChore
    run: GET /v1/queues/laggards/jobs/$id?wait=100ms
  POST /v1/queues/{queue}/purge, a dry run after a history:
    run: &countChores POST /v1/queues/veterans/purge?dryRun=true
  POST /v1/queues/{queue}/purge, of a snapshot after a history:
    before: [*addChore, *countChores]
    run: POST /v1/queues/veterans/purge?snapshot=$snapshot => "purged":1,
  POST /v1/queues/{queue}/purge, a dry run of a whole history:
    before: [*createBehind]
    run: POST /v1/queues/$new_queue/purge?dryRun=true
    scope: all
  POST /v1/queues/{queue}/purge, of a snapshot of a whole history:
    before: [*createBehind, "POST /v1/queues/$new_queue/purge?dryRun=true"]
    run: POST /v1/queues/$new_queue/purge?snapshot=$snapshot
    scope: all
  kafka ListOffsets, of the highest timestamp in a history:
    run: kafka ListOffsets {"Topics":[{"Topic":"history","Partitions":[{"CurrentLeaderEpoch":-1,"Timestamp":-3}]}]}
  page /ui/topic, the newest of a history:
    run: GET /ui/topic?topic=history
  page /ui/topic, a search from a time in a history:
    run: GET /ui/topic?topic=history&from=time&time=$recent&q=eedl => needle
  page /ui/topic, a search for a key in a whole history:
    run: GET /ui/topic?topic=history&key=ann => needle
  page /ui/topic, a search for a text in a whole history:
    run: GET /ui/topic?topic=history&q=eedl => needle
    scope: all
  page /ui/queue/jobs, a search after a history:
    run: GET /ui/queue/jobs?queue=veterans&q=eedl
  broker consume, a search from a time in a history:
    run: broker consume history --from $recent --contains needle => needle
    scope: one
  broker consume, a search for a key in a whole history:
    run: broker consume history --key ann => needle
    scope: one
  broker consume, a search for a text in a whole history:
    run: broker consume history --contains needle => needle
  broker queues work, after a history:
    before: [*addChore]
    run: broker queues work veterans --topic chores --num 1 -- true
    scope: one

  # Commands
  broker acls add:
    run: broker acls add $user --topic inbox --operation read
    after: [*removeACL]
  broker acls remove:
    before: [*addACL]
    run: broker acls remove $user --topic inbox --operation read
  broker apply:
    run: broker apply -f skein.yaml --check
  broker topics apply:
    run: broker topics apply -f topics.yaml
  broker cluster plan scale:
    run: broker cluster plan scale 3
  broker consume:
    run: broker consume $topic --from earliest -n 10
  broker produce:
    run: broker produce inbox < record
  broker transact:
    run: broker transact < {"topic":"inbox","value":1}
  broker health:
    run: broker health --broker $url
  broker groups delete:
    run: broker groups delete $spare_group --yes
  broker groups lag, of one:
    run: broker groups lag $group
  broker groups seek:
    run: broker groups seek $spare_group --topic stream-0 --to earliest --yes
  broker groups skip:
    before: *rewind
    run: broker groups skip $spare_group --topic stream-0 --partition 0 --offset 0 --force --yes
  broker jobs get:
    before: *findJob
    run: broker jobs get $queue $id
  broker jobs get, without its queue:
    before: *findJob
    run: broker jobs get $id
  broker jobs wait:
    before: *finishChore
    run: broker jobs wait veterans $id
    scope: one
  broker jobs cancel:
    before: *findSpareJob
  broker jobs retry:
    before: *failJob
    run: broker jobs retry $spare_queue $id
  broker queues create:
    run: broker queues create $new_queue --topic $spare_topic
  broker queues receive:
    run: broker queues receive $spare_queue --topic $spare_queue
  broker queues ack:
    before: [*receive]
    run: broker queues ack $spare_queue -- $receipt
  broker queues nack:
    before: [*receive]
    run: broker queues nack $spare_queue -- $receipt
  broker queues work:
    run: broker queues work $spare_queue --topic $spare_queue --num 1 -- true
  broker queues seek:
    run: broker queues seek $spare_queue --to latest --yes
  broker queues status, of one:
    run: broker queues status $queue
  broker queues dead discard:
    run: broker queues dead discard $queue --all --dry-run
  broker queues dead retry:
    run: broker queues dead retry $queue --all --dry-run
  broker quotas set:
    run: broker quotas set $user --connections $n
  broker quotas delete:
    before: ['PUT /v1/quotas {"principal":"$user","connections":1}']
  broker schedules set:
    run: broker schedules set $spare_schedule --topic inbox --value 1 --every 24h
  broker schedules pause:
    run: broker schedules pause $spare_schedule
  broker schedules resume:
    before: ['PATCH /v1/schedules/$spare_schedule {"paused":true}']
    run: broker schedules resume $spare_schedule
  broker schedules run:
    run: broker schedules run $spare_schedule
  broker schemas config:
    run: broker schemas config $subject
  broker schemas get:
    run: broker schemas get $subject
  broker schemas register:
    run: broker schemas register $spare_subject schema.avsc
  broker tokens create:
    run: broker tokens create $user --json
    after: [DELETE /v1/tokens/$id]
  broker tokens revoke:
    before: [*createToken]
  broker tokens import:
    before: [*createToken]
    run: broker tokens import $user --secret-file - --expires $expires < $secret
    after: [DELETE /v1/tokens/$id]
  broker topics create:
    run: broker topics create $new_topic
  broker transactions describe:
    before: *openTransaction
    run: broker transactions describe transaction
    after: *abortTransaction
  broker transactions abort:
    before: *openTransaction
    run: broker transactions abort transaction --yes
  broker users create:
    run: broker users create $new_user
  broker users delete:
    run: broker users delete $spare_user --yes

  # Console pages
  page /ui/topic/value:
    run: GET /ui/topic/value?topic=$topic&partition=0&offset=0
  page /ui/queue/job:
    before: *findJob
    run: GET /ui/queue/job?queue=$queue&id=$id
  page /ui/queues/find:
    before: *findJob
    run: GET /ui/queues/find?id=$id
    scope: one
  page /ui/schema:
    run: GET /ui/schema?schema=$subject
    scope: one

  # Kafka. Resource types are 2 for a topic and 3 for a group.
  kafka ApiVersions:
    run: kafka ApiVersions {"ClientSoftwareName":"sweep","ClientSoftwareVersion":"1"}
  kafka Metadata:
    run: kafka Metadata {"Topics":[{"Topic":"$topic"}]}
  kafka Metadata, of all:
    run: kafka Metadata {}
    scope: all
  kafka DescribeTopicPartitions:
    run: kafka DescribeTopicPartitions {"Topics":[{"Topic":"$topic"}]}
  kafka DescribeCluster:
    run: kafka DescribeCluster {}
  kafka DescribeLogDirs:
    run: kafka DescribeLogDirs {"Topics":[{"Topic":"$topic","Partitions":[0]}]}
  kafka DescribeLogDirs, of all:
    run: kafka DescribeLogDirs {}
    scope: all
  kafka DescribeQuorum:
    run: kafka DescribeQuorum {"Topics":[{"Topic":"__cluster_metadata","Partitions":[{}]}]}
  kafka ListPartitionReassignments:
    run: kafka ListPartitionReassignments {}
    scope: all
  kafka ElectLeaders:
    run: kafka ElectLeaders {}
    scope: all
  kafka InitProducerID:
    run: kafka InitProducerID {}
  kafka DescribeProducers:
    run: kafka DescribeProducers {"Topics":[{"Topic":"$topic","Partitions":[0]}]}
  kafka ListOffsets:
    run: kafka ListOffsets {"Topics":[{"Topic":"$topic","Partitions":[{"CurrentLeaderEpoch":-1,"Timestamp":1}]}]}
  kafka OffsetForLeaderEpoch:
    run: kafka OffsetForLeaderEpoch {"Topics":[{"Topic":"$topic","Partitions":[{"CurrentLeaderEpoch":-1}]}]}
  kafka FindCoordinator:
    run: kafka FindCoordinator {"CoordinatorKeys":["$kafka_group"]}
  kafka OffsetCommit:
    run: kafka OffsetCommit {"Group":"$kafka_group","Topics":[{"Topic":"kafka-0","Partitions":[{"Offset":10}]}]}
  kafka OffsetFetch:
    run: kafka OffsetFetch {"Groups":[{"Group":"$kafka_group","MemberEpoch":-1}]}
  kafka OffsetDelete:
    run: kafka OffsetDelete {"Group":"$spare_kafka_group","Topics":[{"Topic":"kafka-0","Partitions":[{}]}]}
  kafka ListGroups:
    run: kafka ListGroups {}
    scope: all
  kafka DescribeGroups:
    run: kafka DescribeGroups {"Groups":["$kafka_group"]}
  kafka DeleteGroups:
    run: kafka DeleteGroups {"Groups":["$spare_kafka_group"]}
  kafka ConsumerGroupDescribe:
    before:
      - kafka ConsumerGroupHeartbeat {"Group":"$spare_kafka_group","MemberID":"m","RebalanceTimeoutMillis":60000,"SubscribedTopicNames":["kafka-0"],"Topics":[]}
    run: kafka ConsumerGroupDescribe {"Groups":["$spare_kafka_group"]}
    after: ['kafka ConsumerGroupHeartbeat {"Group":"$spare_kafka_group","MemberID":"m","MemberEpoch":-1}']
  kafka ShareGroupDescribe:
    run: kafka ShareGroupDescribe {"GroupIDs":["$queue"]}
  kafka DescribeShareGroupOffsets:
    run: kafka DescribeShareGroupOffsets {"Groups":[{"GroupID":"$queue"}]}
  kafka AlterShareGroupOffsets:
    run: kafka AlterShareGroupOffsets {"GroupID":"$spare_queue","Topics":[{"Topic":"$spare_queue","Partitions":[{"StartOffset":1}]}]}
  kafka DeleteShareGroupOffsets:
    run: kafka DeleteShareGroupOffsets {"GroupID":"$spare_queue","Topics":[{"Topic":"$spare_queue"}]}
  kafka ListTransactions:
    run: kafka ListTransactions {}
    scope: all
  kafka DescribeTransactions:
    before: *openTransaction
    run: kafka DescribeTransactions {"TransactionalIDs":["transaction"]}
    after: *abortTransaction
  kafka CreateTopics:
    run: kafka CreateTopics {"Topics":[{"Topic":"$new_topic","NumPartitions":3,"ReplicationFactor":-1}]}
  kafka DeleteTopics:
    run: kafka DeleteTopics {"Topics":[{"Topic":"$spare_topic"}]}
  kafka CreatePartitions:
    run: kafka CreatePartitions {"Topics":[{"Topic":"$spare_topic","Count":2}]}
  kafka DeleteRecords:
    before: ["POST /v1/topic/$spare_topic/messages {}"]
    run: kafka DeleteRecords {"Topics":[{"Topic":"$spare_topic","Partitions":[{"Offset":1}]}]}
  kafka DescribeConfigs:
    run: kafka DescribeConfigs {"Resources":[{"ResourceType":"TOPIC","ResourceName":"$topic"}]}
  kafka AlterConfigs:
    run: kafka AlterConfigs {"Resources":[{"ResourceType":"TOPIC","ResourceName":"$spare_topic","Configs":[{"Name":"retention.ms","Value":"-1"}]}]}
  kafka IncrementalAlterConfigs:
    run: kafka IncrementalAlterConfigs {"Resources":[{"ResourceType":"TOPIC","ResourceName":"$spare_topic","Configs":[{"Name":"retention.ms","Value":"-1"}]}]}
  kafka ListConfigResources:
    run: kafka ListConfigResources {}
    scope: all
  kafka DescribeACLs:
    run: kafka DescribeACLs {"ResourceType":"ANY","ResourcePatternType":"ANY","Operation":"ANY","PermissionType":"ANY"}
    scope: all
  kafka CreateACLs:
    run: >-
      kafka CreateACLs {"Creations":[{"ResourceType":"TOPIC","ResourceName":"inbox","ResourcePatternType":"LITERAL",
      "Principal":"User:$user","Host":"*","Operation":"READ","PermissionType":"ALLOW"}]}
    after: [*removeACL]
  kafka DeleteACLs:
    before: [*addACL]
    run: kafka DeleteACLs {"Filters":[{"ResourceType":"TOPIC","ResourceName":"inbox","ResourcePatternType":"LITERAL","Operation":"ANY","PermissionType":"ANY"}]}
  kafka DescribeUserSCRAMCredentials:
    run: kafka DescribeUserSCRAMCredentials {"Users":[{"Name":"$user"}]}
  kafka AlterUserSCRAMCredentials:
    run: kafka AlterUserSCRAMCredentials {"Deletions":[{"Name":"$spare_user","Mechanism":1}]}
  kafka DescribeClientQuotas:
    run: kafka DescribeClientQuotas {}
    scope: all
  kafka AlterClientQuotas:
    run: kafka AlterClientQuotas {"Entries":[{"Entity":[{"Type":"user","Name":"$user"}],"Ops":[{"Key":"producer_byte_rate","Value":${n}000000}]}]}

  # SQS
  sqs CreateQueue:
    run: sqs CreateQueue {"QueueName":"$new_sqs_queue"}
  sqs DeleteQueue:
    run: sqs DeleteQueue {"QueueUrl":"$sqs_url/$spare_sqs_queue"}
  sqs PurgeQueue:
    run: sqs PurgeQueue {"QueueUrl":"$sqs_url/$spare_sqs_queue"}
  sqs GetQueueUrl:
    run: sqs GetQueueUrl {"QueueName":"$sqs_queue"}
  sqs GetQueueAttributes:
    run: sqs GetQueueAttributes {"QueueUrl":"$sqs_url/$sqs_queue","AttributeNames":["All"]}
  sqs SetQueueAttributes:
    run: sqs SetQueueAttributes {"QueueUrl":"$sqs_url/$spare_sqs_queue","Attributes":{"VisibilityTimeout":"60"}}
  sqs ListQueues:
    run: sqs ListQueues {}
    scope: all
  sqs TagQueue:
    run: &tag sqs TagQueue {"QueueUrl":"$sqs_url/$sqs_queue","Tags":{"run":"$n"}}
  sqs UntagQueue:
    before: [*tag]
    run: sqs UntagQueue {"QueueUrl":"$sqs_url/$sqs_queue","TagKeys":["run"]}
  sqs ListMessageMoveTasks:
    run: sqs ListMessageMoveTasks {"SourceArn":"arn:aws:sqs:us-east-1:000000000000:$sqs_queue"}
  sqs StartMessageMoveTask:
    before:
      - &addSource >-
        sqs CreateQueue {"QueueName":"$new_sqs_queue","Attributes":{"RedrivePolicy":
        "{\"maxReceiveCount\":1,\"deadLetterTargetArn\":\"arn:aws:sqs:us-east-1:000000000000:$spare_sqs_queue\"}"}}
    run: &move >-
      sqs StartMessageMoveTask {"SourceArn":"arn:aws:sqs:us-east-1:000000000000:$spare_sqs_queue",
      "DestinationArn":"arn:aws:sqs:us-east-1:000000000000:$new_sqs_queue","MaxNumberOfMessagesPerSecond":1}
  sqs CancelMessageMoveTask:
    before:
      - *addSource
      - &send sqs SendMessage {"QueueUrl":"$sqs_url/$spare_sqs_queue","MessageBody":"job"}
      - *send
      - *send
      - *move
    run: sqs CancelMessageMoveTask {"TaskHandle":"$TaskHandle"}

# Each of these is a row for each library.
calls:
  wait, after a history:
    before: *finishChore
    run: wait veterans $id
  stream, from a time in a history:
    run: stream history $recent
  batches, from a time in a history:
    before: [*seekToRecent]
    run: batches $spare_group history
  work, after a history:
    before: [*addChore]
    run: work veterans chores
  output, after a history:
    before: [*addChore]
    run: output veterans chores history

# The rows that are left out, by reason.
notMeasured:
  the library has no such call:
    - go output, after a history
  it is not administrative:
    - kafka SASLHandshake
    - kafka SASLAuthenticate
    - kafka Produce
    - kafka Fetch
    - kafka JoinGroup
    - kafka SyncGroup
    - kafka Heartbeat
    - kafka LeaveGroup
    - kafka ConsumerGroupHeartbeat
    - kafka ShareGroupHeartbeat
    - kafka ShareFetch
    - kafka ShareAcknowledge
    - kafka AddPartitionsToTxn
    - kafka AddOffsetsToTxn
    - kafka TxnOffsetCommit
    - kafka EndTxn
    - sqs SendMessage
    - sqs SendMessageBatch
    - sqs ReceiveMessage
    - sqs DeleteMessage
    - sqs DeleteMessageBatch
    - sqs ChangeMessageVisibility
    - sqs ChangeMessageVisibilityBatch
  it is a benchmark:
    - broker bench consume
    - broker bench end-to-end
    - broker bench produce
  it reads only the object store:
    - broker backups list
    - broker backups verify
  it uses only local files:
    - broker tokens generate
    - broker contexts delete
    - broker contexts list
    - broker contexts set
    - broker contexts use
  it needs a second cluster:
    - GET /v1/restore/accounts
    - POST /v1/links/{link}/failover
    - POST /v1/links/{link}/promote
    - POST /v1/links/{link}/sync
    - POST /v1/restore/metadata
    - POST /v1/restore/topics/{topic}/finish
    - POST /v1/restore/topics/{topic}/partitions/{partition}
    - broker link check
    - broker link failover
    - broker link promote
    - broker link sync
    - broker restore
    - broker schemas import
  Skein does not support it:
    - POST /registry/exporters
    - sqs AddPermission
    - sqs RemovePermission
  it needs a transaction that has written records:
    - kafka WriteTxnMarkers
  it needs several brokers:
    - kafka AlterPartitionAssignments
    - POST /v1/cluster/recover
    - broker cluster recover
    - broker cluster plan zone-loss
