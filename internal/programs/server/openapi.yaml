# The HTTP API of the server, which serves this file as JSON at /api/openapi.json.
# The tests validate real requests and responses against it. Use no merge keys: some client generators ignore them.
openapi: 3.0.3
info:
  title: DistributedCache HTTP API
  version: set by the server
  description: >-
    A durable, versioned key-value store. A key has two parts, a primary and a secondary.
    Unknown or repeated query parameters are rejected. A boolean parameter without a value means true.
    JSON is parsed strictly: unknown or duplicate fields, nulls and trailing data are rejected.
    Every GET route also accepts HEAD. Fields that end in _ns are nanoseconds.
    Later versions may add fields to responses.
servers:
  - {url: "..", description: The server that returned this document}
security: [{bearer: []}, {}]
tags:
  - {name: Keys, description: Read and write data}
  - {name: Monitoring, description: "Health, statistics and alerts"}
  - {name: Cluster, description: Nodes and shards}
  - {name: Storage, description: Maintenance and backups}
  - {name: Access, description: Roles and tokens}

x-shared: # anchors for the rest of this file; not served
  - &error {$ref: "#/components/responses/Error"}
  - &okOrError {"200": {$ref: "#/components/responses/OK"}, default: *error}
  - &workOrError
    "200": {description: The work is complete., content: {application/json: {schema: {$ref: "#/components/schemas/Work"}}}}
    default: *error
  - &string {type: string}
  - &boolean {type: boolean}
  - &int64 {type: integer, format: int64}
  - &strings {type: array, items: {type: string}}
  - &binary {type: string, format: binary}
  - &version {type: integer, format: int64, minimum: 0, description: "Commit time in microseconds since the Unix epoch, or 0 for a missing key."}
  - &warning {type: string, description: Says how a joined key with several unescaped colons was split.}
  - &keyField {type: string, description: "The joined form primary:secondary, percent-encoded."}
  - &primaryField {type: string, description: Unescaped. Omitted if a part of the key is not valid UTF-8.}
  - &secondaryField {type: string, description: Unescaped. Omitted if a part of the key is not valid UTF-8.}
  - &valueField {type: string, description: Omitted for a missing key and with keys_only.}
  - &encodingField {type: string, enum: [base64], description: Present if the value is base64. A value that is not valid UTF-8 always is.}
  - &expiresAtField {type: string, format: date-time}
  - &unreachable {type: array, items: {type: string}, description: "With cluster=true, the nodes that did not respond."}
  - &etag {description: "The version, in quotes.", schema: {type: string}}
  - &place {description: "In a cluster, for a key, a range within one primary or the first key of a batch: the shard, the responding node and the replicas (leader first): shard=7/30; node=n4; nodes=n2 n1 n3", schema: {type: string}}
  - &primary {name: primary, in: path, required: true, description: "1 to 1,024 bytes, percent-encoded.", schema: {type: string}}
  - &nodeID {name: id, in: path, required: true, description: Node ID., schema: {type: string}}
  - &backupName {name: name, in: path, required: true, description: Path below the backup root. May contain slashes., schema: {type: string}}
  - &encoding {name: encoding, in: query, description: Values are base64 in both directions., schema: {type: string, enum: [base64]}}
  - &consistency {name: consistency, in: query, description: A stale read uses the local replica., schema: {type: string, enum: [linearizable, stale], default: linearizable}}
  - &staleness {name: max_staleness, in: query, description: "Bounds a stale read. Requires consistency, and has no effect if that is linearizable.", schema: {type: string, default: 5s}}
  - &limit {name: limit, in: query, description: Maximum number of entries. A page also ends at 1 MiB., schema: {type: integer, minimum: 1, maximum: 1000, default: 100}}
  - &cursor {name: cursor, in: query, allowEmptyValue: true, schema: *string, description: The next_cursor of the previous response.}
  - &reverse {name: reverse, in: query, allowEmptyValue: true, schema: *boolean, description: Scan in descending order.}
  - &keysOnly {name: keys_only, in: query, allowEmptyValue: true, schema: *boolean, description: Omit values.}
  - &prefix {name: prefix, in: query, allowEmptyValue: true, schema: *string, description: Selects secondaries with this prefix. Excludes from and to.}
  - &from {name: from, in: query, allowEmptyValue: true, schema: *string, description: "First secondary, inclusive."}
  - &to {name: to, in: query, allowEmptyValue: true, schema: *string, description: "Last secondary, exclusive."}
  - &start {name: start, in: query, allowEmptyValue: true, schema: *string, description: "First key, inclusive, in the joined form primary:secondary."}
  - &end {name: end, in: query, allowEmptyValue: true, schema: *string, description: "Last key, exclusive, in the joined form primary:secondary."}
  - &fromPrimary {name: from_primary, in: query, allowEmptyValue: true, schema: *string, description: "First primary, inclusive."}
  - &toPrimary {name: to_primary, in: query, allowEmptyValue: true, schema: *string, description: "Last primary, exclusive."}
  - &ttl {name: ttl, in: query, description: "Time to live, such as 500ms, 30s, 24h or 7d.", schema: {type: string}}
  - &expiresAt {name: expires_at, in: query, description: "Expiry time with a zone, such as 2030-12-31T23:59:59Z. Excludes ttl.", schema: {type: string}}
  - &keepTTL {name: keep_ttl, in: query, allowEmptyValue: true, schema: *boolean, description: Keep the current expiry time.}
  - &add {name: add, in: query, description: The amount to add. A missing key counts as 0., schema: *int64}
  - &min {name: min, in: query, description: Lower bound of the sum., schema: *int64}
  - &max {name: max, in: query, description: Upper bound of the sum., schema: *int64}
  - &touch {name: touch, in: query, allowEmptyValue: true, schema: *boolean, description: "Set ttl or expires_at, or remove the expiry if neither is given. Excludes add."}
  - &all {name: all, in: query, allowEmptyValue: true, description: Delete all keys of the primary., schema: {type: boolean}}
  - &dryRun {name: dry_run, in: query, allowEmptyValue: true, schema: *boolean, description: Report what would happen and change nothing.}
  - &count {name: count, in: query, allowEmptyValue: true, schema: *boolean, description: Count the keys before deleting them. Needs read permission.}
  - &force {name: force, in: query, allowEmptyValue: true, schema: *boolean, description: Proceed even if fewer replicas remain than the replication factor requires.}
  - &n {name: "n", in: query, description: "Maximum number of entries, 20 unless n or limit is given.", schema: {type: integer, minimum: 1, maximum: 1000}}
  - &nAlias {name: limit, in: query, description: Alias of n., schema: {type: integer, minimum: 1, maximum: 1000}}
  - &cluster {name: cluster, in: query, allowEmptyValue: true, schema: *boolean, description: Report on all nodes instead of this one.}
  - &idempotencyKey {name: Idempotency-Key, in: header, description: "Applies the write at most once, however often it is sent. Up to 255 bytes.", schema: {type: string}}
  - &ifMatch {name: If-Match, in: header, description: "The expected version (0: the key must not exist), or * (the key must exist).", schema: {type: string}}
  - &ifAbsent {name: If-None-Match, in: header, description: The key must not exist., schema: {type: string, enum: ["*"]}}
  - &ifChanged {name: If-None-Match, in: header, description: Respond with 304 if the key has one of these versions., schema: {type: string}}
  - &value {description: "The value, up to 1 MiB.", content: {application/octet-stream: {schema: *binary}}}
  - &notModified {description: The key has the version in If-None-Match.}
  - &page {description: One page., headers: {X-Cache-Place: *place}, content: {application/json: {schema: {$ref: "#/components/schemas/Page"}}}}
  - &written
    "200": {description: Applied., headers: {ETag: *etag, X-Cache-Place: *place}, content: {application/json: {schema: {$ref: "#/components/schemas/Written"}}}}
    default: *error
  - &health {application/json: {schema: {$ref: "#/components/schemas/Health"}}}
  - &ready
    "200": {description: Ready. The body lists any remaining problems., content: *health}
    "503":
      description: Starting, stopping, unable to read, or not at the primary site.
      content: {application/json: {schema: {anyOf: [{$ref: "#/components/schemas/Health"}, {$ref: "#/components/schemas/ErrorResponse"}]}}}
    default: *error
  - &settings
    "200": {description: All settings., content: {application/json: {schema: {$ref: "#/components/schemas/ClusterSettings"}}}}
    default: *error
  - &roleBody {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/Role"}}}}
  - &token
    "200": {description: The token., content: {application/json: {schema: {$ref: "#/components/schemas/Token"}}}}
    default: *error
  - &permissions {type: array, items: {type: string, enum: [read, write, monitor, backup, operate, secure, audit, renew]}}

paths:
  /api/kv/{primary}/{secondary}:
    parameters:
      - *primary
      - {name: secondary, in: path, required: true, description: "Up to 3,072 bytes, percent-encoded. For an empty secondary, end the path with the slash.", schema: {type: string}}
    get:
      tags: [Keys]
      operationId: getKey
      summary: Read a value
      parameters: [*consistency, *staleness, *encoding, *ifChanged]
      responses:
        "200":
          description: The value, as base64 text if encoding is given.
          headers:
            ETag: *etag
            X-Cache-Place: *place
            X-Expires-At: {description: Present if the value expires., schema: {type: string, format: date-time}}
          content: {application/octet-stream: {schema: *binary}, text/plain: {schema: *string}}
        "304": *notModified
        default: *error
    put:
      tags: [Keys]
      operationId: putKey
      summary: Write a value
      parameters: [*ttl, *expiresAt, *keepTTL, *encoding, *ifMatch, *ifAbsent, *idempotencyKey]
      requestBody: *value
      responses: *written
    post:
      tags: [Keys]
      operationId: changeKey
      summary: Add to a counter, or change the expiry of a value
      description: With add, ttl and expires_at apply only if the key is created.
      parameters: [*add, *min, *max, *touch, *ttl, *expiresAt, *ifMatch, *ifAbsent, *idempotencyKey]
      responses: *written
    delete:
      tags: [Keys]
      operationId: deleteKey
      summary: Delete a key
      description: Returns the deleted version, or 0 if the key did not exist.
      parameters: [*ifMatch, *ifAbsent, *idempotencyKey]
      responses: *written
  /api/kv/{primary}:
    parameters: [*primary]
    get:
      tags: [Keys]
      operationId: scanPrimary
      summary: Scan the keys of one primary
      parameters: [*prefix, *from, *to, *limit, *cursor, *reverse, *keysOnly, *encoding, *consistency, *staleness]
      responses: {"200": *page, default: *error}
    delete:
      tags: [Keys]
      operationId: deleteRange
      summary: Delete a range of one primary atomically
      description: Requires prefix, or from and to, or all=true. An empty bound is rejected.
      parameters: [*prefix, *from, *to, *all, *dryRun, *count, *idempotencyKey]
      responses:
        "200": {description: "Deleted, or counted in a dry run.", headers: {X-Cache-Place: *place}, content: {application/json: {schema: {$ref: "#/components/schemas/RangeDeletion"}}}}
        default: *error
  /api/kv:
    description: >-
      The two routes above with the key in the query. Use this form if a part of the key is empty,
      consists of dots or contains slashes, which clients and proxies may rewrite in a path.
    parameters:
      - {name: primary, in: query, required: true, schema: {type: string}}
      - {name: secondary, in: query, allowEmptyValue: true, schema: *string, description: "If omitted, the request applies to a range of the primary."}
    get:
      tags: [Keys]
      operationId: getByQuery
      summary: Read a value or scan a primary
      parameters: [*consistency, *staleness, *encoding, *ifChanged, *prefix, *from, *to, *limit, *cursor, *reverse, *keysOnly]
      responses:
        "200":
          description: The value, or a page if secondary is omitted.
          content:
            application/octet-stream: {schema: *binary}
            text/plain: {schema: *string}
            application/json: {schema: {$ref: "#/components/schemas/Page"}}
        "304": *notModified
        default: *error
    put:
      tags: [Keys]
      operationId: putByQuery
      summary: Write a value
      parameters: [*ttl, *expiresAt, *keepTTL, *encoding, *ifMatch, *ifAbsent, *idempotencyKey]
      requestBody: *value
      responses: *written
    post:
      tags: [Keys]
      operationId: changeByQuery
      summary: Add to a counter, or change the expiry of a value
      parameters: [*add, *min, *max, *touch, *ttl, *expiresAt, *ifMatch, *ifAbsent, *idempotencyKey]
      responses: *written
    delete:
      tags: [Keys]
      operationId: deleteByQuery
      summary: Delete a key or a range of one primary
      parameters: [*ifMatch, *ifAbsent, *idempotencyKey, *prefix, *from, *to, *all, *dryRun, *count]
      responses:
        "200":
          description: Deleted.
          content: {application/json: {schema: {oneOf: [{$ref: "#/components/schemas/Written"}, {$ref: "#/components/schemas/RangeDeletion"}]}}}
        default: *error
  /api/scan:
    get:
      tags: [Keys]
      operationId: scan
      summary: Scan across primaries
      description: Select keys with prefix, or from_primary and to_primary, or start and end. The result is not a snapshot.
      parameters:
        [{name: prefix, in: query, allowEmptyValue: true, schema: *string, description: Selects primaries with this prefix.}, *fromPrimary, *toPrimary, *start, *end,
         *limit, *cursor, *reverse, *keysOnly, *encoding, *consistency, *staleness]
      responses: {"200": *page, default: *error}
  /api/export:
    get:
      tags: [Keys]
      operationId: exportKeys
      summary: Stream a consistent snapshot
      description: Select keys as for a count. The export is complete only if its last line has ok.
      parameters:
        [{name: primary, in: query, allowEmptyValue: true, schema: *string, description: Selects the keys of this primary.},
         {name: prefix, in: query, allowEmptyValue: true, schema: *string, description: "Selects primaries with this prefix or, with primary, secondaries."},
         *fromPrimary, *toPrimary, *start, *end, *encoding]
      responses:
        "200":
          description: Lines with items in key order. The last line has ok or error.
          content:
            application/x-ndjson:
              schema:
                type: object
                properties: {items: {type: array, items: {$ref: "#/components/schemas/Item"}}, ok: *boolean, error: {$ref: "#/components/schemas/Error"}}
        default: *error
  /api/count:
    get:
      tags: [Keys]
      operationId: count
      summary: Count keys
      description: Select keys as for a scan, or with primary and an optional prefix. Expired keys are not counted.
      parameters:
        [{name: primary, in: query, allowEmptyValue: true, schema: *string, description: Selects the keys of this primary.},
         {name: prefix, in: query, allowEmptyValue: true, schema: *string, description: "Selects primaries with this prefix or, with primary, secondaries."},
         *fromPrimary, *toPrimary, *start, *end, *consistency, *staleness,
         {name: limit, in: query, description: Stop counting at this number., schema: {type: integer, format: int64, minimum: 1}}]
      responses:
        "200":
          description: The number of keys.
          headers: {X-Cache-Place: *place}
          content: {application/json: {schema: {type: object, required: [count], properties: {count: *int64, warning: *warning}}}}
        default: *error
  /api/primaries:
    get:
      tags: [Keys]
      operationId: listPrimaries
      summary: List primaries
      description: Lists, in order, the primaries that have a key in the range. Select the range as for a scan.
      parameters:
        [{name: prefix, in: query, allowEmptyValue: true, schema: *string, description: Selects primaries with this prefix.}, *fromPrimary, *toPrimary, *start, *end,
         *limit, *cursor, *reverse, *consistency, *staleness]
      responses:
        "200": {description: One page., content: {application/json: {schema: {$ref: "#/components/schemas/PrimaryPage"}}}}
        default: *error
  /api/watch:
    get:
      tags: [Keys]
      operationId: watch
      summary: Wait for changes in a range (long poll)
      description: Repeat the request with next_cursor, on any server, to receive every change exactly once.
      parameters:
        - {name: primary, in: query, description: Watch one primary., schema: {type: string}}
        - {name: prefix, in: query, allowEmptyValue: true, schema: *string, description: "Prefix of the primary, or of the secondary if primary is given."}
        - *fromPrimary
        - *toPrimary
        - *start
        - *end
        - *limit
        - *cursor
        - *keysOnly
        - *encoding
        - {name: snapshot, in: query, allowEmptyValue: true, schema: *boolean, description: "Start with all existing items, and restart that way if the cursor is too old."}
        - {name: previous, in: query, allowEmptyValue: true, schema: *boolean, description: Add the item that each change has replaced or removed.}
        - {name: wait, in: query, description: "How long to wait for a change, from 0s to 60s.", schema: {type: string, default: 20s}}
      responses:
        "200": {description: Zero or more changes., content: {application/json: {schema: {$ref: "#/components/schemas/Changes"}}}}
        default: *error
  /api/multiget:
    post:
      tags: [Keys]
      operationId: multiGet
      summary: Read up to 1,000 keys
      description: The values may total 8 MiB. The result is not a snapshot.
      parameters: [*encoding, *consistency, *staleness]
      requestBody:
        required: true
        content:
          application/json:
            schema: {type: object, required: [keys], properties: {keys: {type: array, minItems: 1, maxItems: 1000, items: {$ref: "#/components/schemas/Key"}}}}
            example: {keys: [{primary: "user:1001", secondary: profile}]}
      responses:
        "200":
          description: One item per key, in order. A missing key has version 0.
          headers: {X-Cache-Place: *place}
          content: {application/json: {schema: {type: object, required: [items], properties: {items: {type: array, items: {$ref: "#/components/schemas/Item"}}, warning: *warning}}}}
        default: *error
  /api/multiput:
    post:
      tags: [Keys]
      operationId: multiPut
      summary: Apply a batch of up to 1,000 operations
      description: Keys and values may total 4 MiB. At most 128 operations may be touches.
      parameters: [*encoding, *idempotencyKey]
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [ops]
              properties:
                atomic: {type: boolean, default: true, description: "If false, each operation succeeds or fails by itself, and Idempotency-Key is not allowed."}
                ops: {type: array, minItems: 1, maxItems: 1000, items: {$ref: "#/components/schemas/Operation"}}
            example:
              ops:
                - {op: add, key: {primary: account/ann, secondary: balance}, delta: -30, min: 0}
                - {op: add, key: {primary: account/bob, secondary: balance}, delta: 30}
      responses:
        "200":
          description: One result per operation, in order.
          headers: {X-Cache-Place: *place}
          content:
            application/json:
              schema:
                type: object
                required: [results]
                properties:
                  results: {type: array, items: {$ref: "#/components/schemas/Result"}}
                  repeated: {type: boolean, description: This was a retry of a batch with delete_range. Sums and deleted versions are missing.}
                  warning: *warning
        default: *error
  /api/outcome/{id}:
    get:
      tags: [Keys]
      operationId: getOutcome
      summary: Find out whether a write was applied
      parameters: [{name: id, in: path, required: true, description: "The write's Idempotency-Key, or the request_id of its error.", schema: {type: string}}]
      responses:
        "200":
          description: The outcome.
          content: {application/json: {schema: {type: object, required: [outcome, version], properties: {outcome: {$ref: "#/components/schemas/Outcome"}, version: *version}}}}
        default: *error

  /healthz:
    get: {tags: [Monitoring], operationId: live, summary: Liveness probe, description: Fails only if the process must be restarted. Also on the metrics port., security: [], responses: *okOrError}
    options: {tags: [Monitoring], operationId: liveByOptions, summary: Liveness probe, description: Fails only if the process must be restarted. Also on the metrics port., security: [], responses: *okOrError}
  /readyz:
    parameters: [{name: standby, in: query, description: Ignore the role of the site and its bound on loss., schema: {type: string, enum: [ok]}}]
    get: {tags: [Monitoring], operationId: ready, summary: Readiness probe, description: Also on the metrics port., security: [], responses: *ready}
    options: {tags: [Monitoring], operationId: readyByOptions, summary: Readiness probe, description: Also on the metrics port., security: [], responses: *ready}
  /metrics:
    servers: [{url: "http://{host}:{port}", description: The metrics port, variables: {host: {default: 127.0.0.1}, port: {default: "9090"}}}]
    get:
      tags: [Monitoring]
      operationId: getMetrics
      summary: Prometheus metrics
      security: []
      responses: {"200": {description: The Prometheus text format., content: {text/plain: {schema: *string}}}}
  /ui:
    get:
      tags: [Monitoring]
      operationId: getConsole
      summary: The web console and, below this path, its files
      security: []
      responses:
        "200": {description: A file of the console., content: {"*/*": {}}}
        "404": {description: No such file.}
        default: *error
  /api/openapi.json:
    get:
      tags: [Monitoring]
      operationId: getOpenAPI
      summary: This document
      security: []
      responses: {"200": {description: The OpenAPI document., content: {application/json: {schema: {type: object}}}}, default: *error}
  /api/version:
    get:
      tags: [Monitoring]
      operationId: getVersion
      summary: Version of the server and its data format
      responses: {"200": {description: The version., content: {application/json: {schema: {$ref: "#/components/schemas/BuildInfo"}}}}, default: *error}
  /api/health:
    get:
      tags: [Monitoring]
      operationId: diagnose
      summary: Problems of the cluster and their remedies, worst first
      responses: {"200": {description: The diagnosis., content: {application/json: {schema: {$ref: "#/components/schemas/Diagnosis"}}}}, default: *error}
  /api/stats:
    get:
      tags: [Monitoring]
      operationId: getStats
      summary: Counters, latencies and sizes
      parameters: [*cluster]
      responses:
        "200":
          description: The statistics of this node, or a list of them with cluster=true.
          content:
            application/json:
              schema:
                oneOf:
                  - {$ref: "#/components/schemas/Stats"}
                  - {type: object, required: [nodes, unreachable], properties: {nodes: {type: array, items: {$ref: "#/components/schemas/Stats"}}, unreachable: *unreachable}}
        default: *error
  /api/monitoring/hotkeys:
    get:
      tags: [Monitoring]
      operationId: listHotKeys
      summary: The most frequently used keys
      parameters: [*n, *nAlias, *cluster]
      responses:
        "200":
          description: Hottest first. Counts are estimates.
          content: {application/json: {schema: {type: object, required: [hotkeys], properties: {hotkeys: {type: array, items: {$ref: "#/components/schemas/HotKey"}}, unreachable: *unreachable}}}}
        default: *error
  /api/monitoring/slow:
    get:
      tags: [Monitoring]
      operationId: listSlowOperations
      summary: Recent slow operations
      parameters: [*n, *nAlias, *cluster]
      responses:
        "200":
          description: Newest first.
          content: {application/json: {schema: {type: object, required: [slow], properties: {slow: {type: array, items: {$ref: "#/components/schemas/SlowOp"}}, unreachable: *unreachable}}}}
        default: *error
  /api/monitoring/alerts:
    get:
      tags: [Monitoring]
      operationId: listAlerts
      summary: Active alerts
      parameters: [*cluster]
      responses:
        "200":
          description: The alerts.
          content: {application/json: {schema: {type: object, required: [alerts], properties: {alerts: {type: array, items: {$ref: "#/components/schemas/Alert"}}, unreachable: *unreachable}}}}
        default: *error
  /api/monitoring/alerts/test:
    post:
      tags: [Monitoring]
      operationId: sendTestAlert
      summary: Send a test alert to this server's receiver
      description: Fails with 409 no_webhook if there is no receiver, and with 502 webhook_failed if delivery fails.
      responses:
        "200":
          description: The receiver accepted the alert.
          content:
            application/json:
              schema:
                type: object
                required: [ok, node, format, receiver]
                properties: {ok: *boolean, node: *string, format: {type: string, enum: [webhook, alertmanager, slack, dingtalk]}, receiver: *string}
        default: *error
  /api/monitoring/events:
    get:
      tags: [Monitoring]
      operationId: listEvents
      summary: Recent alerts, leader and membership changes, administrative calls and range deletions
      parameters: [*n, *nAlias]
      responses:
        "200":
          description: Events of all nodes, newest first.
          content: {application/json: {schema: {type: object, required: [events], properties: {events: {type: array, items: {$ref: "#/components/schemas/ClusterEvent"}}}}}}
        default: *error
  /api/monitoring/history:
    get:
      tags: [Monitoring]
      operationId: listSamples
      summary: Recent load of this node, one sample per minute
      parameters: [*n, *nAlias]
      responses:
        "200":
          description: The samples. Rates are per second.
          content: {application/json: {schema: {type: object, required: [samples], properties: {samples: {type: array, items: {$ref: "#/components/schemas/Sample"}}}}}}
        default: *error
  /api/debug/bundle:
    get:
      tags: [Monitoring]
      operationId: getBundle
      summary: Download a support bundle
      description: Contains state, metrics, goroutines, settings and recent log lines, but no values. Without authentication, only local clients may ask.
      parameters:
        - {name: keys, in: query, allowEmptyValue: true, schema: *boolean, description: Include key names.}
        - {name: since, in: query, description: "Maximum age of log lines, such as 1h.", schema: {type: string}}
      responses: {"200": {description: A zip file., content: {application/zip: {schema: *binary}}}, default: *error}

  /api/cluster/nodes:
    get:
      tags: [Cluster]
      operationId: listNodes
      summary: List the nodes
      responses:
        "200":
          description: The nodes.
          content: {application/json: {schema: {type: object, required: [nodes], properties: {nodes: {type: array, items: {$ref: "#/components/schemas/NodeInfo"}}}}}}
        default: *error
  /api/cluster/nodes/{id}:
    delete: {tags: [Cluster], operationId: removeNode, summary: Remove a node permanently, parameters: [*nodeID, *force], responses: *okOrError}
  /api/cluster/nodes/{id}/can-stop:
    get:
      tags: [Cluster]
      operationId: canStop
      summary: Check whether every shard keeps its quorum without a node
      parameters: [*nodeID, {name: permanently, in: query, allowEmptyValue: true, schema: *boolean, description: Do not require that the node could start again.}]
      responses:
        "200": {description: The node can be stopped., content: &stopCheck {application/json: {schema: {$ref: "#/components/schemas/StopCheck"}}}}
        "409": {description: "The listed shards would lose their quorum, the bound on loss would stop the writes, or the node would not start again.", content: *stopCheck}
        default: *error
  /api/cluster/nodes/{id}/drain:
    post:
      tags: [Cluster]
      operationId: drainNode
      summary: Move all replicas off a node
      description: The drain continues if the client disconnects.
      parameters: [*nodeID, *force, *dryRun, {name: leaders_only, in: query, allowEmptyValue: true, schema: *boolean, description: "Move only leadership, until undrain or the node's restart. Excludes the other parameters."}]
      responses:
        "200":
          description: A stream of progress lines whose last line has ok or error. A dry run returns the plan, and leaders_only returns ok.
          content:
            application/x-ndjson:
              schema: {type: object, properties: {progress: {$ref: "#/components/schemas/Progress"}, ok: *boolean, error: {$ref: "#/components/schemas/Error"}}}
            application/json: {schema: {oneOf: [{$ref: "#/components/schemas/DrainPlan"}, {$ref: "#/components/schemas/OK"}]}}
        default: *error
  /api/cluster/nodes/{id}/undrain:
    post: {tags: [Cluster], operationId: undrainNode, summary: Cancel a drain, parameters: [*nodeID], responses: *okOrError}
  /api/cluster/shards:
    get:
      tags: [Cluster]
      operationId: listShards
      summary: List the shards with their leaders and replicas
      responses:
        "200":
          description: The shards.
          content: {application/json: {schema: {type: object, required: [shards], properties: {shards: {type: array, items: {$ref: "#/components/schemas/ShardInfo"}}}}}}
        default: *error
  /api/cluster/shards/{n}/leader:
    post:
      tags: [Cluster]
      operationId: transferLeader
      summary: Transfer the leadership of a shard
      parameters: [{name: "n", in: path, required: true, description: Shard number., schema: {type: integer}}]
      requestBody: {required: true, content: {application/json: {schema: {type: object, required: [node], properties: {node: *string}}}}}
      responses: *okOrError
  /api/cluster/reports:
    get:
      tags: [Cluster]
      operationId: listReports
      summary: Health, alerts, statistics, hot keys and slow operations of each node
      parameters: [*n, *nAlias]
      responses:
        "200":
          description: One report per node.
          content: {application/json: {schema: {type: object, required: [reports], properties: {reports: {type: array, items: {$ref: "#/components/schemas/NodeReport"}}}}}}
        default: *error
  /api/cluster/history:
    get:
      tags: [Cluster]
      operationId: listClusterSamples
      summary: Load of each node over the last 24 hours at most
      description: >-
        This server samples all nodes once a minute, and on this request if the last sample is at least four seconds old.
        Samples are kept in memory. A node that did not respond is missing from a sample.
      parameters:
        - {name: since, in: query, description: "Maximum age of the samples, such as 15m. The default is 1h.", schema: {type: string}}
      responses:
        "200":
          description: The samples, oldest first, merged to about 240 at most. keys_read, keys_written and errors are per second.
          content: {application/json: {schema: {type: object, required: [samples], properties: {samples: {type: array, items: {$ref: "#/components/schemas/ClusterSample"}}}}}}
        default: *error
  /api/cluster/repairs:
    get:
      tags: [Cluster]
      operationId: getRepairs
      summary: Pending replica moves and the latest 100 steps
      responses: {"200": {description: The moves and steps., content: {application/json: {schema: {$ref: "#/components/schemas/Repairs"}}}}, default: *error}
  /api/cluster/rebalance:
    post:
      tags: [Cluster]
      operationId: rebalance
      summary: Rebalance now instead of in the background
      responses: {"200": {description: The planned moves., content: {application/json: {schema: {$ref: "#/components/schemas/Plan"}}}}, default: *error}
  /api/cluster/regroup:
    post:
      tags: [Cluster]
      operationId: regroup
      summary: Set the number of Raft groups
      description: With 0, the cluster chooses the number.
      requestBody: {required: true, content: {application/json: {schema: {type: object, required: [groups], properties: {groups: {type: integer}}}}}}
      responses: *okOrError
  /api/cluster/compare:
    post:
      tags: [Cluster]
      operationId: compareReplicas
      summary: Compare the replicas of all shards
      description: May take hours. Stops if the client disconnects.
      responses: {"200": {description: The result., content: {application/json: {schema: {$ref: "#/components/schemas/Comparison"}}}}, default: *error}
  /api/cluster/eviction:
    get:
      tags: [Cluster]
      operationId: getEviction
      summary: Show the eviction rules and their usage
      responses: &eviction
        "200":
          description: The rules in force.
          content:
            application/json:
              schema: {type: object, required: [rules], properties: {rules: {type: array, items: {$ref: "#/components/schemas/EvictionStatus"}}}}
        default: *error
    post:
      tags: [Cluster]
      operationId: setEviction
      summary: Replace all eviction rules
      description: An empty list turns eviction off. A standalone server takes its rules from --evict only.
      requestBody:
        required: true
        content:
          application/json:
            schema: {type: object, required: [rules], properties: {rules: {type: array, items: {$ref: "#/components/schemas/EvictionRule"}}}}
      responses: *eviction
  /api/cluster/settings:
    get: {tags: [Cluster], operationId: getSettings, summary: Show the cluster settings, responses: *settings}
    post:
      tags: [Cluster]
      operationId: changeSettings
      summary: Change cluster settings
      description: Omitted fields keep their values. Replicas are added or removed in the background.
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              properties:
                replication_factor: *int64
                dead_node_grace_ns: *int64
                shards: {type: integer, description: Cannot be changed.}
                leader_zones: {type: array, items: *string, description: "Most preferred first. An empty list removes the preference."}
      responses: *settings
  /api/cluster/requirements:
    get:
      tags: [Cluster]
      operationId: getRequirements
      summary: Show what the cluster enforces on every node
      responses: &requirements
        "200": {description: The requirements., content: {application/json: {schema: {$ref: "#/components/schemas/Requirements"}}}}
        default: {$ref: "#/components/responses/Error"}
    post:
      tags: [Cluster]
      operationId: changeRequirements
      summary: Change what the cluster enforces on every node
      description: Omitted fields keep their values. Changing the audit log or encryption also needs the permission secure.
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              properties:
                strict_audit: {type: boolean}
                audit_writes: {type: boolean}
                audit_reads: {type: boolean}
                encryption: {type: boolean}
                request_retention_ns: *int64
                requests_per_shard: {type: integer, description: 2147483647 means no limit.}
                max_value_bytes: *int64
                max_batch_ops: *int64
                max_batch_bytes: *int64
      responses: *requirements
  /api/cluster/standby:
    get:
      tags: [Cluster]
      operationId: getStandbyStatus
      summary: Show the role of this site, and the lag of a standby
      responses: &standby
        "200": {description: The status., content: {application/json: {schema: {$ref: "#/components/schemas/StandbyStatus"}}}}
        default: *error
    post:
      tags: [Cluster]
      operationId: changeSiteRole
      summary: Demote the primary, or promote a standby
      description: Responds once the role has changed. Safe to repeat, and continues if the client disconnects.
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [action]
              properties:
                action: {type: string, enum: [demote, promote]}
                force: {type: boolean, description: Promote without a demotion. Writes that have not reached the archive are lost.}
                drill: {type: boolean, description: "Promote without telling the primary. The site then serves only requests with the header X-Cache-Require: drill."}
                to: {type: string, description: "With force or drill, stop at this version or RFC 3339 time."}
      responses: *standby
  /api/cluster/standbys:
    get:
      tags: [Cluster]
      operationId: listStandbys
      summary: List the standbys that have recently reported to this primary
      responses:
        "200":
          description: The standbys.
          content:
            application/json:
              schema:
                type: object
                required: [standbys]
                properties:
                  standbys: {type: array, items: {$ref: "#/components/schemas/KnownStandby"}}
        default: *error
  /api/cluster/upgrade:
    get:
      tags: [Cluster]
      operationId: getUpgradeStatus
      summary: Show the format in use, and whether a rollback is possible
      responses: &upgrade
        "200": {description: The status., content: {application/json: {schema: {$ref: "#/components/schemas/UpgradeStatus"}}}}
        default: *error
    post:
      tags: [Cluster]
      operationId: finalizeUpgrade
      summary: Finalize the upgrade
      description: Cannot be undone, and is safe to repeat. Returns 503 if a node is down, runs an older release or has --hold-format.
      responses: *upgrade
  /api/cluster/address:
    get:
      tags: [Cluster]
      operationId: getClusterAddress
      summary: The address of this node's cluster port
      description: Used by servers that have this one as a seed. Works during startup. A standalone server returns 404 no_cluster.
      security: []
      responses: {"200": {description: The address., content: {application/json: {schema: {$ref: "#/components/schemas/Address"}}}}, default: *error}
    post:
      tags: [Cluster]
      operationId: invite
      summary: Ask a standalone server to become the first node of a cluster
      description: Used by joining servers. Works only on a loopback address and without authentication.
      security: []
      responses: *okOrError

  /api/storage/tables:
    get:
      tags: [Storage]
      operationId: listTables
      summary: List the indexed tables with their indexes
      description: A prefix that is not plain text starts with "%bytes:" or "%tuple:", as in the output of cachectl.
      responses:
        "200":
          description: The tables.
          content:
            application/json:
              schema:
                type: object
                required: [tables]
                properties:
                  tables: {type: array, items: {$ref: "#/components/schemas/TableInfo"}}
        default: *error
  /api/storage/tables/suspend:
    post:
      tags: [Storage]
      operationId: suspendIndexes
      summary: Suspend the indexes of a table, so that any write can store its rows
      description: Lookups fail until the table's program calls Build.
      requestBody: &table {required: true, content: {application/json: {schema: {type: object, required: [table], properties: {table: {type: string}}}}}}
      responses: *okOrError
  /api/storage/tables/drop:
    post:
      tags: [Storage]
      operationId: dropTable
      summary: Remove all indexes and the record of a table, and keep its rows
      requestBody: *table
      responses: *okOrError
  /api/storage/tables/drop-index:
    post:
      tags: [Storage]
      operationId: dropIndex
      summary: Remove an index
      requestBody:
        required: true
        content: {application/json: {schema: {type: object, required: [table, index], properties: {table: {type: string}, index: {type: string}}}}}
      responses: *okOrError
  /api/storage/flush:
    post: {tags: [Storage], operationId: flush, summary: Write the memtables to disk, responses: *okOrError}
  /api/storage/compact:
    post: {tags: [Storage], operationId: compact, summary: Compact the whole store of this node, responses: *workOrError}
  /api/storage/rotatekeys:
    post: {tags: [Storage], operationId: rotateKeys, summary: Re-encrypt all files of this node with a new data key, responses: *workOrError}
  /api/storage/backup:
    post:
      tags: [Storage]
      operationId: createBackup
      summary: Create a full backup below this server's backup root
      description: Stops if the client disconnects. If only the verification fails, the error has the outcome applied.
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [path]
              properties:
                path: {type: string, description: A new directory below the backup root.}
                roles: {type: boolean, description: Include the roles.}
                verify: {type: boolean, description: Read the backup back and check it.}
      responses: *workOrError
  /api/storage/backups:
    get:
      tags: [Storage]
      operationId: listBackups
      summary: List the backups of this server
      responses:
        "200":
          description: Newest first.
          content:
            application/json:
              schema: {type: object, required: [backups], properties: {node: *string, root: *string, backups: {type: array, items: {$ref: "#/components/schemas/BackupInfo"}}}}
        default: *error
  /api/storage/backups/{name}:
    delete: {tags: [Storage], operationId: deleteBackup, summary: Delete a backup, parameters: [*backupName], responses: *okOrError}
  /api/storage/backups/{name}/verify:
    post: {tags: [Storage], operationId: verifyBackup, summary: Verify a backup, parameters: [*backupName], responses: *workOrError}
  /api/storage/backups/{name}/rekey:
    post: {tags: [Storage], operationId: rekeyBackup, summary: Protect an encrypted backup with the current master keys of all nodes, parameters: [*backupName], responses: *okOrError}
  /api/storage/archive:
    get:
      tags: [Storage]
      operationId: getArchiveStatus
      summary: Show the state of the continuous backup
      responses:
        "200":
          description: Without --archive, enabled is false.
          content: {application/json: {schema: {$ref: "#/components/schemas/ArchiveStatus"}}}
        default: *error
  /api/storage/archive/base:
    post:
      tags: [Storage]
      operationId: createArchiveBase
      summary: Upload a base backup to the archive now
      responses:
        "200":
          description: The base backup is complete.
          content: {application/json: {schema: {$ref: "#/components/schemas/ArchiveStatus"}}}
        default: *error
  /api/storage/archive/max-lag:
    post:
      tags: [Storage]
      operationId: changeMaxLag
      summary: Suspend or resume the bound on loss
      description: Needs no quorum. Nobody may force the standby while the bound is suspended.
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [action]
              properties:
                action: {type: string, enum: [suspend, resume]}
      responses: *standby
  /api/storage/archive/lineages:
    get:
      tags: [Storage]
      operationId: listArchiveLineages
      summary: List the restorable intervals of the archive
      description: Lists both ends of a long log. Concurrent requests wait for their turn.
      parameters:
        - {name: full, in: query, description: "List every object, which can take minutes.", schema: {type: boolean}}
      responses:
        "200":
          description: One lineage for each cluster that has written to the archive.
          content:
            application/json:
              schema: {type: object, required: [lineages], properties: {lineages: {type: array, items: {$ref: "#/components/schemas/ArchiveLineage"}}}}
        default: *error

  /api/auth/roles:
    get:
      tags: [Access]
      operationId: listRoles
      summary: List the roles
      responses:
        "200":
          description: The roles.
          content: {application/json: {schema: {type: object, required: [roles], properties: {roles: {type: array, items: {$ref: "#/components/schemas/Role"}}}}}}
        default: *error
  /api/auth/roles/{name}:
    parameters: [{name: name, in: path, required: true, description: Role name., schema: {type: string}}]
    put: {tags: [Access], operationId: putRole, summary: Create a role or replace its rules, requestBody: *roleBody, responses: *okOrError}
    post: {tags: [Access], operationId: addRules, summary: Add rules to a role, requestBody: *roleBody, responses: *okOrError}
    delete: {tags: [Access], operationId: deleteRole, summary: Delete a role that no token uses, responses: *okOrError}
  /api/auth/tokens:
    get:
      tags: [Access]
      operationId: listTokens
      summary: List the tokens, without their secrets
      responses:
        "200":
          description: The tokens.
          content: {application/json: {schema: {type: object, required: [tokens], properties: {tokens: {type: array, items: {$ref: "#/components/schemas/Token"}}}}}}
        default: *error
    post:
      tags: [Access]
      operationId: createToken
      summary: Create a token
      requestBody:
        required: true
        content:
          application/json:
            schema: {type: object, required: [subject], properties: {subject: *string, roles: *strings, ttl: {type: string, description: Defaults to --token-expiry.}}}
            example: {subject: payments, roles: [teller], ttl: 24h}
      responses: *token
  /api/auth/tokens/{id}:
    delete:
      tags: [Access]
      operationId: revokeToken
      summary: Revoke a token on all nodes
      parameters: [{name: id, in: path, required: true, description: Token ID., schema: {type: string}}]
      responses: *okOrError
  /api/auth/whoami:
    get:
      tags: [Access]
      operationId: whoami
      summary: Show the principal and roles of the request's token or certificate
      parameters:
        - {name: details, in: query, allowEmptyValue: true, description: "Also return the node, the cluster and the permissions.", schema: *boolean}
      responses:
        "200":
          description: The principal. Without --auth, its name is process.
          content:
            application/json:
              schema:
                type: object
                required: [name, roles]
                properties:
                  name: *string
                  roles: {type: array, items: *string}
                  node: *string
                  cluster: {type: string, description: "--alert-cluster or --cluster-name, if set."}
                  cluster_id: {type: string, description: Empty on a standalone node.}
                  may:
                    type: object
                    description: read and write are true if any key is allowed, and read_all if all may be read.
                    properties: {operate: *boolean, monitor: *boolean, backup: *boolean, read: *boolean, write: *boolean, read_all: *boolean}
        default: *error
  /api/auth/token:
    post: {tags: [Access], operationId: renewToken, summary: Extend the lifetime of the request's token, description: Needs the renew permission., parameters: [{name: ttl, in: query, allowEmptyValue: true, description: "The new lifetime, such as 24h or 7d.", schema: *string}], responses: *token}

components:
  securitySchemes:
    bearer: {type: http, scheme: bearer, description: A token of the cache or of an OIDC issuer. Required with --auth unless the client has a certificate.}
  responses:
    OK: {description: Done., content: {application/json: {schema: {$ref: "#/components/schemas/OK"}}}}
    Error:
      description: The request failed. For a write, error.outcome says whether it was applied.
      headers:
        Retry-After: {description: Seconds to wait before a retry., schema: {type: integer}}
        ETag: {description: "With 412, the current version.", schema: {type: string}}
      content: {application/json: {schema: {$ref: "#/components/schemas/ErrorResponse"}}}
  schemas:
    OK: {type: object, required: [ok], properties: {ok: *boolean, warning: *warning}}
    Key:
      description: Prefer the object. The string is split at its first unescaped colon, and both parts are percent-decoded.
      oneOf:
        - {type: object, properties: {primary: *string, secondary: {type: string, default: ""}}}
        - {type: string}
    Item:
      type: object
      required: [key, version]
      properties:
        key: *keyField
        primary: *primaryField
        secondary: *secondaryField
        value: *valueField
        encoding: *encodingField
        version: *version
        expires_at: *expiresAtField
    Page:
      type: object
      required: [items, next_cursor]
      properties:
        items: {type: array, items: {$ref: "#/components/schemas/Item"}}
        next_cursor: {type: string, description: Empty on the last page.}
        warning: *warning
    PrimaryPage:
      type: object
      required: [primaries, next_cursor]
      properties:
        primaries:
          type: array
          items:
            type: object
            required: [key]
            properties:
              key: {type: string, description: "The primary in the joined form, with an empty secondary."}
              primary: {type: string, description: Unescaped. Omitted if it is not valid UTF-8.}
        next_cursor: {type: string, description: Empty on the last page.}
        warning: *warning
    Written: {type: object, required: [version], properties: {version: *version, sum: {type: integer, format: int64, description: The new value after an add.}}}
    RangeDeletion:
      type: object
      required: [ok, range]
      properties:
        ok: *boolean
        range: {type: string, description: "The range as [start, end), for display."}
        dry_run: *boolean
        count: {type: integer, format: int64, description: "With dry_run or count, the number of keys found just before the deletion."}
        count_truncated: {type: boolean, description: Counting stopped after half of the request timeout. The range has at least count keys.}
    Changes:
      type: object
      required: [events, next_cursor]
      properties:
        events: {type: array, items: {$ref: "#/components/schemas/Change"}}
        next_cursor: *string
        current: {type: integer, format: int64, minimum: 0, description: "All changes up to this version have been reported. If absent, ask again immediately."}
        warning: *warning
    Change:
      type: object
      required: [kind, key, version, cursor]
      properties:
        key: *keyField
        primary: *primaryField
        secondary: *secondaryField
        value: *valueField
        encoding: *encodingField
        version: *version
        expires_at: *expiresAtField
        kind: {type: string, enum: [put, delete, expire, delete_range, reset], description: "After reset, discard what was reported. All items follow as puts."}
        end: {type: string, description: Exclusive end of a deleted range. Absent if the range has no end.}
        end_primary: *string
        end_secondary: *string
        more: {type: boolean, description: The next event belongs to the same transaction.}
        cursor: {type: string, description: Resumes after this event.}
        previous: {$ref: "#/components/schemas/Item"}
    Operation:
      type: object
      required: [op]
      properties:
        op: {type: string, enum: [put, delete, add, touch, check, delete_range], description: A delete_range must precede all other operations.}
        key: {$ref: "#/components/schemas/Key"}
        value: {type: string, description: Required for put.}
        encoding: {type: string, enum: [base64], description: "Encoding of value, or of the primary and bounds of a delete_range."}
        ttl: {type: string, description: "For put, add and touch."}
        expires_at: {type: string, description: Instead of ttl.}
        keep_ttl: {type: boolean, description: For put.}
        delta: {type: integer, format: int64, description: Required for add.}
        min: {type: integer, format: int64, description: Lower bound of the sum.}
        max: {type: integer, format: int64, description: Upper bound of the sum.}
        if_version: *version
        if_absent: *boolean
        if_present: *boolean
        primary: {type: string, description: "For delete_range, together with prefix, or from and to, or all."}
        prefix: *string
        from: *string
        to: *string
        all: *boolean
    Result:
      type: object
      required: [key, version]
      properties:
        key: *keyField
        primary: *primaryField
        secondary: *secondaryField
        version: *version
        sum: {type: integer, format: int64, description: The new value after an add.}
        error: {$ref: "#/components/schemas/Error"}
        culprit: {type: boolean, description: This operation caused the atomic batch to be rejected.}
    Outcome: {type: string, enum: [applied, not_applied, unknown]}
    ErrorResponse:
      type: object
      required: [error]
      properties:
        error: {$ref: "#/components/schemas/Error"}
        results: {type: array, description: "For a rejected atomic batch, one result per operation.", items: {$ref: "#/components/schemas/Result"}}
        warning: *warning
    Error:
      type: object
      required: [code, message, retry_after_ms, request_id]
      properties:
        key: *keyField
        primary: *primaryField
        secondary: *secondaryField
        code: {type: string, description: "A stable identifier such as not_found, version_mismatch or unavailable. The server's README lists all codes."}
        message: {type: string, description: For people. The wording may change.}
        outcome: {$ref: "#/components/schemas/Outcome"}
        retry_after_ms: {type: integer, format: int64, description: 0 if the server has no advice.}
        request_id: *string
        standby: {type: boolean, description: "With unavailable, true if this site is not the primary."}
        have: {type: integer, format: int64, minimum: 0, description: "With version_mismatch, the current version."}
        number: {type: integer, format: int64, description: "With out_of_bounds, the current value."}
    Role:
      type: object
      properties:
        name: *string
        rules:
          type: array
          items:
            type: object
            description: Applies to one primary, a primary_prefix, the range from start to end (exclusive), or else all keys. Only read and write can be limited to keys.
            properties:
              primary: *string
              primary_prefix: *string
              start: {$ref: "#/components/schemas/Key"}
              end: {$ref: "#/components/schemas/Key"}
              allow: *permissions
              deny: *permissions
    Token:
      type: object
      required: [id, subject, roles, created, expires]
      properties:
        token: {type: string, description: The secret. Returned only when the token is created.}
        id: *string
        subject: *string
        roles: {type: array, items: *string, nullable: true}
        created: {type: string, format: date-time}
        expires: {type: string, format: date-time}

    # The rest is generated from Go types: go test ./internal/programs/server -run TestOpenAPIFileIsComplete -update
    Address:
      properties:
        address: {type: string}
        cluster_id: {type: string}
        expect_inferred: {type: boolean}
        node_id: {type: string}
        run: {type: string}
        serving: {type: boolean}
      required: [node_id, address, run, serving]
      type: object
    Alert:
      properties:
        active: {type: boolean}
        message: {type: string}
        name: {type: string}
        node: {type: string}
        rule: {type: string}
        since: {format: date-time, type: string}
      required: [name, rule, since, message, active]
      type: object
    ArchiveLineage:
      properties:
        bases: {format: int64, type: integer}
        bytes: {format: int64, type: integer}
        conflict: {type: boolean}
        encrypted: {type: boolean}
        end: {format: int64, type: integer}
        fork: {format: int64, type: integer}
        gaps:
          items:
            properties:
              from: {format: int64, type: integer}
              from_time: {format: date-time, type: string}
              to: {format: int64, type: integer}
              to_time: {format: date-time, type: string}
            required: [from, to, from_time, to_time]
            type: object
          nullable: true
          type: array
        host: {type: string}
        id: {type: string}
        intervals:
          items:
            properties:
              from: {format: int64, type: integer}
              from_time: {format: date-time, type: string}
              to: {format: int64, type: integer}
              to_time: {format: date-time, type: string}
            required: [from, to, from_time, to_time]
            type: object
          nullable: true
          type: array
        keys: {format: int64, type: integer}
        keys_time: {format: date-time, type: string}
        missing:
          items:
            properties:
              from: {format: int64, type: integer}
              from_time: {format: date-time, type: string}
              to: {format: int64, type: integer}
              to_time: {format: date-time, type: string}
            required: [from, to, from_time, to_time]
            type: object
          nullable: true
          type: array
        newest: {format: int64, type: integer}
        nodes:
          items: {type: string}
          nullable: true
          type: array
        origin: {type: string}
        predecessor: {type: string}
        segments: {format: int64, type: integer}
        successor: {type: string}
        unchecked:
          nullable: true
          properties:
            from: {format: int64, type: integer}
            from_time: {format: date-time, type: string}
            to: {format: int64, type: integer}
            to_time: {format: date-time, type: string}
          required: [from, to, from_time, to_time]
          type: object
      required: [id, intervals, gaps, missing, newest, bases, segments, bytes, encrypted, keys]
      type: object
    ArchiveStatus:
      properties:
        conflict: {type: boolean}
        damage: {type: string}
        enabled: {type: boolean}
        lag_ns: {format: int64, type: integer}
        last_base: {format: date-time, type: string}
        last_error: {type: string}
        last_gap:
          nullable: true
          properties:
            from: {format: int64, type: integer}
            from_time: {format: date-time, type: string}
            to: {format: int64, type: integer}
            to_time: {format: date-time, type: string}
          required: [from, to, from_time, to_time]
          type: object
        lineage: {type: string}
        node: {type: string}
        prune_error: {type: string}
        time: {format: date-time, type: string}
        unretried: {type: string}
        version: {format: int64, type: integer}
      required: [enabled, version, lag_ns]
      type: object
    BackupInfo:
      properties:
        bytes: {format: int64, type: integer}
        cluster: {type: string}
        corrupt: {format: date-time, nullable: true, type: string}
        created: {format: date-time, type: string}
        name: {type: string}
        node: {type: string}
        verified: {format: date-time, nullable: true, type: string}
      required: [name, created, bytes, verified, node, cluster]
      type: object
    BuildInfo:
      properties:
        data_format: {format: int64, type: integer}
        go: {type: string}
        revision: {type: string}
        version: {type: string}
      required: [version, go, data_format]
      type: object
    ClusterEvent:
      properties:
        at: {format: date-time, type: string}
        by: {type: string}
        kind: {type: string}
        message: {type: string}
        node: {type: string}
        restore_to: {format: int64, type: integer}
      required: [at, node, kind, message]
      type: object
    ClusterSample:
      properties:
        at: {format: date-time, type: string}
        nodes:
          items:
            properties:
              disk_bytes: {format: int64, type: integer}
              errors: {type: number}
              in_flight: {format: int64, type: integer}
              keys_read: {type: number}
              keys_written: {type: number}
              node: {type: string}
              sync_p99_ns: {format: int64, type: integer}
            required: [node, keys_read, keys_written, errors, in_flight, sync_p99_ns, disk_bytes]
            type: object
          nullable: true
          type: array
      required: [at, nodes]
      type: object
    ClusterSettings:
      properties:
        dead_node_grace_ns: {format: int64, type: integer}
        leader_zones:
          items: {type: string}
          nullable: true
          type: array
        replication_factor: {format: int64, type: integer}
        shards: {format: int64, type: integer}
      required: [replication_factor, dead_node_grace_ns, shards, leader_zones]
      type: object
    Comparison:
      properties:
        bytes: {format: int64, type: integer}
        differences:
          items:
            properties:
              key: {type: string}
              nodes:
                items: {type: string}
                nullable: true
                type: array
              outvoted: {type: boolean}
              primary: {nullable: true, type: string}
              secondary: {nullable: true, type: string}
              shard: {format: int64, type: integer}
            required: [shard, key, outvoted, nodes]
            type: object
          nullable: true
          type: array
        items: {format: int64, type: integer}
        ok: {type: boolean}
        skipped:
          items:
            properties:
              node: {type: string}
              reason: {type: string}
              shard: {format: int64, type: integer}
            required: [shard, node, reason]
            type: object
          nullable: true
          type: array
      required: [ok, items, bytes, skipped, differences]
      type: object
    Diagnosis:
      properties:
        ok: {type: boolean}
        problems:
          items:
            properties:
              do: {type: string}
              message: {type: string}
              name: {type: string}
              node: {type: string}
            required: [node, name, message, do]
            type: object
          nullable: true
          type: array
        reached:
          items: {type: string}
          nullable: true
          type: array
      required: [ok, problems]
      type: object
    DrainPlan:
      properties:
        bytes: {format: int64, type: integer}
        copies: {format: int64, type: integer}
        moves:
          items:
            properties:
              from: {type: string}
              shard: {format: int64, type: integer}
              to: {type: string}
            required: [shard, from, to]
            type: object
          nullable: true
          type: array
        node: {type: string}
        wanted: {format: int64, type: integer}
      required: [node, moves, bytes, copies, wanted]
      type: object
    EvictionRule:
      properties:
        all: {type: boolean}
        max_bytes: {format: int64, type: integer}
        prefix: {type: string}
      required: [prefix, max_bytes]
      type: object
    EvictionStatus:
      properties:
        all: {type: boolean}
        bytes: {format: int64, type: integer}
        evicted: {format: int64, type: integer}
        max_bytes: {format: int64, type: integer}
        prefix: {type: string}
      required: [prefix, max_bytes, bytes, evicted]
      type: object
    Health:
      properties:
        ok: {type: boolean}
        problems:
          items: {type: string}
          nullable: true
          type: array
        reads: {type: boolean}
        writes: {type: boolean}
      required: [ok, reads, writes, problems]
      type: object
    HotKey:
      properties:
        bytes: {format: int64, type: integer}
        count: {format: int64, type: integer}
        error: {format: int64, type: integer}
        key: {type: string}
        node: {type: string}
        primary: {nullable: true, type: string}
        reads: {format: int64, type: integer}
        secondary: {nullable: true, type: string}
        writes: {format: int64, type: integer}
      required: [key, count, error]
      type: object
    KnownStandby:
      properties:
        can_be_followed: {type: boolean}
        newest_format: {format: int64, type: integer}
        node: {type: string}
        seen: {format: date-time, type: string}
        site: {type: string}
      required: [site, node, newest_format, seen, can_be_followed]
      type: object
    NodeInfo:
      properties:
        addr: {type: string}
        clock_offset_ns: {format: int64, type: integer}
        id: {type: string}
        leaders: {format: int64, type: integer}
        no_replicas: {type: boolean}
        self: {type: boolean}
        shards: {format: int64, type: integer}
        state: {type: string}
        transient: {type: boolean}
        used_disk_bytes: {format: int64, type: integer}
        version: {type: string}
        zone: {type: string}
      required: [id, state, self, shards, leaders, used_disk_bytes, version, clock_offset_ns]
      type: object
    NodeReport:
      properties:
        addr: {type: string}
        alerts:
          items:
            properties:
              active: {type: boolean}
              message: {type: string}
              name: {type: string}
              rule: {type: string}
              since: {format: date-time, type: string}
            required: [name, rule, since, message, active]
            type: object
          nullable: true
          type: array
        applied:
          additionalProperties: {format: int64, type: integer}
          nullable: true
          type: object
        build: {$ref: '#/components/schemas/BuildInfo'}
        certificate_ends: {format: date-time, nullable: true, type: string}
        error: {type: string}
        events:
          items: {$ref: '#/components/schemas/ClusterEvent'}
          nullable: true
          type: array
        health: {$ref: '#/components/schemas/Health'}
        hot_total: {format: int64, type: integer}
        hotkeys:
          items:
            properties:
              bytes: {format: int64, type: integer}
              count: {format: int64, type: integer}
              error: {format: int64, type: integer}
              key: {type: string}
              primary: {nullable: true, type: string}
              reads: {format: int64, type: integer}
              secondary: {nullable: true, type: string}
              writes: {format: int64, type: integer}
            required: [key, count, error]
            type: object
          nullable: true
          type: array
        no_replicas: {type: boolean}
        node: {type: string}
        regroup_waits: {type: string}
        regroup_waits_ns: {format: int64, type: integer}
        repairs:
          items:
            properties:
              at: {format: date-time, type: string}
              error: {type: string}
              node: {type: string}
              step: {type: string}
            required: [at, node, step]
            type: object
          nullable: true
          type: array
        slow:
          items:
            properties:
              at: {format: date-time, type: string}
              duration_ns: {format: int64, type: integer}
              error: {type: string}
              key: {type: string}
              keys: {format: int64, type: integer}
              op: {type: string}
              primary: {nullable: true, type: string}
              secondary: {nullable: true, type: string}
              stages:
                properties:
                  apply_ns: {format: int64, type: integer}
                  forward_ns: {format: int64, type: integer}
                  queue_ns: {format: int64, type: integer}
                  quorum_ns: {format: int64, type: integer}
                  slowest: {type: string}
                required: [queue_ns, forward_ns, quorum_ns, apply_ns]
                type: object
            required: [at, op, key, keys, duration_ns, stages]
            type: object
          nullable: true
          type: array
        slow_sync_ns: {format: int64, type: integer}
        stats: {$ref: '#/components/schemas/Stats'}
      required: [node, build, health, alerts, stats, hot_total]
      type: object
    Plan:
      properties:
        moves:
          items:
            properties:
              from: {type: string}
              shard: {format: int64, type: integer}
              to: {type: string}
            required: [shard, from, to]
            type: object
          nullable: true
          type: array
      required: [moves]
      type: object
    Progress:
      properties:
        done: {format: int64, type: integer}
        done_bytes: {format: int64, type: integer}
        stage: {type: string}
        total: {format: int64, type: integer}
        total_bytes: {format: int64, type: integer}
        waits: {type: string}
      required: [stage, done, total, done_bytes, total_bytes]
      type: object
    Repairs:
      properties:
        moves:
          items:
            properties:
              from: {type: string}
              shard: {format: int64, type: integer}
              to: {type: string}
            required: [shard, from, to]
            type: object
          nullable: true
          type: array
        steps:
          items:
            properties:
              at: {format: date-time, type: string}
              error: {type: string}
              node: {type: string}
              step: {type: string}
            required: [at, node, step]
            type: object
          nullable: true
          type: array
        unknown: {type: string}
        waits: {type: string}
      required: [moves, steps]
      type: object
    Requirements:
      properties:
        audit_reads: {type: boolean}
        audit_writes: {type: boolean}
        encryption: {type: boolean}
        max_batch_bytes: {format: int64, type: integer}
        max_batch_ops: {format: int64, type: integer}
        max_value_bytes: {format: int64, type: integer}
        request_retention_ns: {format: int64, type: integer}
        requests_per_shard: {format: int64, type: integer}
        strict_audit: {type: boolean}
      required: [strict_audit, audit_writes, audit_reads, encryption, request_retention_ns, requests_per_shard, max_value_bytes, max_batch_ops, max_batch_bytes]
      type: object
    Sample:
      properties:
        alerts: {format: int64, type: integer}
        at: {format: date-time, type: string}
        disk_bytes: {format: int64, type: integer}
        disk_free_bytes: {format: int64, type: integer}
        errors: {type: number}
        goroutines: {format: int64, type: integer}
        heap_bytes: {format: int64, type: integer}
        in_flight: {format: int64, type: integer}
        reads: {type: number}
        sync_p99_ns: {format: int64, type: integer}
        writes: {type: number}
      required: [at, reads, writes, errors, in_flight, sync_p99_ns, disk_bytes, disk_free_bytes, heap_bytes, goroutines, alerts]
      type: object
    ShardInfo:
      properties:
        applied: {format: int64, type: integer}
        clock: {format: int64, type: integer}
        group: {format: int64, type: integer}
        leader: {type: string}
        missing: {format: int64, type: integer}
        replicas:
          items: {type: string}
          nullable: true
          type: array
        requests: {format: int64, type: integer}
        shard: {format: int64, type: integer}
        state: {type: string}
      required: [shard, leader, replicas, applied, clock, requests, state, missing]
      type: object
    SlowOp:
      properties:
        at: {format: date-time, type: string}
        duration_ns: {format: int64, type: integer}
        error: {type: string}
        key: {type: string}
        keys: {format: int64, type: integer}
        node: {type: string}
        op: {type: string}
        primary: {nullable: true, type: string}
        secondary: {nullable: true, type: string}
        stages:
          properties:
            apply_ns: {format: int64, type: integer}
            forward_ns: {format: int64, type: integer}
            queue_ns: {format: int64, type: integer}
            quorum_ns: {format: int64, type: integer}
            slowest: {type: string}
          required: [queue_ns, forward_ns, quorum_ns, apply_ns]
          type: object
      required: [at, op, key, keys, duration_ns, stages]
      type: object
    StandbyStatus:
      properties:
        bottleneck: {type: string}
        delay_ns: {format: int64, type: integer}
        ended: {type: boolean}
        error: {type: string}
        fence: {type: string}
        lag_exceeded: {type: boolean}
        lag_ns: {format: int64, type: integer}
        lineage: {type: string}
        max_lag_ns: {format: int64, type: integer}
        max_lag_suspended: {type: boolean}
        role: {type: string}
        site: {type: string}
        time: {format: date-time, type: string}
        transition: {type: string}
        version: {format: int64, type: integer}
        warning: {type: string}
      required: [role, version, lag_ns]
      type: object
    Stats:
      properties:
        backup:
          properties:
            bytes: {format: int64, type: integer}
            duration_ns: {format: int64, type: integer}
            last_unix: {format: int64, type: integer}
          required: [last_unix, duration_ns, bytes]
          type: object
        cluster_id: {type: string}
        in_flight: {format: int64, type: integer}
        node: {type: string}
        ops:
          items:
            properties:
              count: {format: int64, type: integer}
              errors: {format: int64, type: integer}
              keys: {format: int64, type: integer}
              max_ns: {format: int64, type: integer}
              op: {type: string}
              p50_ns: {format: int64, type: integer}
              p99_ns: {format: int64, type: integer}
            required: [op, count, errors, p50_ns, p99_ns, max_ns, keys]
            type: object
          nullable: true
          type: array
        refused: {format: int64, type: integer}
        request_bytes: {format: int64, type: integer}
        requests: {format: int64, type: integer}
        reruns: {format: int64, type: integer}
        shards: {format: int64, type: integer}
        storage:
          properties:
            block_cache_bytes: {format: int64, type: integer}
            block_cache_hits: {format: int64, type: integer}
            block_cache_misses: {format: int64, type: integer}
            compaction_bytes: {format: int64, type: integer}
            compaction_debt_bytes: {format: int64, type: integer}
            compaction_time_ns: {format: int64, type: integer}
            compactions: {format: int64, type: integer}
            disk_bytes: {format: int64, type: integer}
            disk_free_bytes: {format: int64, type: integer}
            disk_size_bytes: {format: int64, type: integer}
            flushes: {format: int64, type: integer}
            memtable_bytes: {format: int64, type: integer}
            raft_log_bytes: {format: int64, type: integer}
            read_amp: {format: int64, type: integer}
            read_cache_bytes: {format: int64, type: integer}
            read_cache_hits: {format: int64, type: integer}
            read_cache_items: {format: int64, type: integer}
            read_cache_misses: {format: int64, type: integer}
            reserve_bytes: {format: int64, type: integer}
            scan_cache_bytes: {format: int64, type: integer}
            scan_cache_hits: {format: int64, type: integer}
            scan_cache_misses: {format: int64, type: integer}
            sync_p99_ns: {format: int64, type: integer}
            wal_bytes: {format: int64, type: integer}
            write_stalls: {format: int64, type: integer}
          required: [disk_bytes, raft_log_bytes, disk_free_bytes, disk_size_bytes, reserve_bytes, memtable_bytes, block_cache_bytes, block_cache_hits, block_cache_misses, read_cache_bytes, read_cache_items, read_cache_hits, read_cache_misses, scan_cache_bytes, scan_cache_hits, scan_cache_misses, wal_bytes, flushes, compactions, compaction_time_ns, compaction_bytes, compaction_debt_bytes, read_amp, write_stalls, sync_p99_ns]
          type: object
        uptime_ns: {format: int64, type: integer}
      required: [node, uptime_ns, shards, ops, storage, in_flight, refused, requests, backup, request_bytes, reruns]
      type: object
    StopCheck:
      properties:
        cannot_restart: {type: boolean}
        left: {format: int64, type: integer}
        node: {type: string}
        ok: {type: boolean}
        reason: {type: string}
        restart_unknown: {type: boolean}
        shards:
          items: {format: int64, type: integer}
          nullable: true
          type: array
        voters: {format: int64, type: integer}
      required: [node, ok, shards, left, voters]
      type: object
    TableInfo:
      properties:
        error: {type: string}
        indexes:
          items:
            properties:
              built_rows: {format: int64, type: integer}
              name: {type: string}
              since: {format: date-time, type: string}
              state: {type: string}
              unique: {type: boolean}
              unverified: {type: boolean}
            required: [name, unique, state, built_rows, unverified, since]
            type: object
          nullable: true
          type: array
        name: {type: string}
        primary_prefix: {type: string}
        secondary_prefix: {type: string}
      required: [name, primary_prefix, secondary_prefix, indexes]
      type: object
    UpgradeStatus:
      properties:
        finalized: {type: boolean}
        finalizing: {type: boolean}
        format: {format: int64, type: integer}
        nodes:
          items:
            properties:
              error: {type: string}
              format: {format: int64, type: integer}
              hold_format: {type: boolean}
              newest_format: {format: int64, type: integer}
              node: {type: string}
            required: [node, newest_format, format, hold_format]
            type: object
          nullable: true
          type: array
        pending: {type: boolean}
        rollback_to: {type: string}
        warning: {type: string}
      required: [format, finalized, pending, finalizing, rollback_to, nodes]
      type: object
    Work:
      properties:
        key_changed: {type: boolean}
        key_file: {type: string}
        key_fingerprint: {type: string}
        node: {type: string}
        old_key_files:
          items: {type: string}
          nullable: true
          type: array
        path: {type: string}
        progress: {$ref: '#/components/schemas/Progress'}
        took_ms: {format: int64, type: integer}
        verified: {type: boolean}
      required: [progress, took_ms]
      type: object
