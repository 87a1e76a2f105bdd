// Package command holds what the client commands share:
//
//   - [Env] is the process: streams, environment and clock, with notes, warnings and prompts.
//   - [Connection] turns flags, environment variables and stored contexts into an API client.
//   - [Group], [List], [Describe] and [Env.Show] are the recurring shapes of a command.
//   - [Finish], [Usage], [Explain] and [ExitCode] give all commands the same errors.
//   - [Table] and the Format functions print values.
package command
