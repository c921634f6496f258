package alerting

// Raised has the alerts that a loop has raised, so that each is told once.
type Raised struct {
	Messages map[string]string // by name of the alert
}

// Set raises an alert if it is not raised with this message.
func (a *Raised) Set(alert func(name, message string, active bool), name, message string) {
	if a.Messages == nil {
		a.Messages = map[string]string{}
	}
	if a.Messages[name] != message {
		a.Messages[name] = message
		alert(name, message, true)
	}
}

// SetOnly raises some alerts, with their messages by name, and clears all others.
func (a *Raised) SetOnly(alert func(name, message string, active bool), due map[string]string) {
	for name := range a.Messages {
		if due[name] == "" {
			a.Unset(alert, name)
		}
	}
	for name, message := range due {
		a.Set(alert, name, message)
	}
}

// Unset clears an alert that was raised.
func (a *Raised) Unset(alert func(name, message string, active bool), name string) {
	if _, raised := a.Messages[name]; raised {
		delete(a.Messages, name)
		alert(name, "", false)
	}
}
