// Package suite pins the version of asynq whose own tests run against the server.
package suite

import _ "github.com/hibiken/asynq"
