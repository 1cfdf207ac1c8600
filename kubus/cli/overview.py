"""The list of commands, and the text of `kubus --help`. Printing it imports neither click nor any command."""

import textwrap

from kubus.cluster.exits import EXIT_STATUS_HELP

DESCRIPTION = "Run and manage a Kubus cluster: Kubernetes as a multiprocess actor system."
HELP_OPTIONS = ("-h", "--help")
OPTIONS = {"--version": "Print the versions and exit.", ", ".join(HELP_OPTIONS): "Show this message and exit."}
REFERENCE_NOTE = "The manual describes the rest, on its page Commands."
HELP_COLUMNS = 78  # as in the help that click formats for each command

# By what a user wants: the heading in `kubus --help`, and the commands' summaries.
COMMAND_GROUPS = {
    "Run a cluster": {
        "up": "Start the cluster.",
        "down": "Stop the cluster.",
        "list": "List your clusters.",
        "status": "Show the health of each actor.",
        "doctor": "Check whether this machine can run containers.",
    },
    "Develop an application": {
        "image": "Build, import, list and remove the nodes' images.",
        "kubectl": "Run kubectl as the cluster's administrator.",
        "problems": "List the objects that do not work, and why.",
        "trace": "Show what happened because of a change.",
        "history": "Show who changed an object, when and how.",
        "shell": "Run a command in the Pod network, or inside a node.",
        "ui": "Serve a web dashboard for the cluster.",
        "examples": "Copy the examples into DIRECTORY (default: ./examples).",
    },
    "Test": {
        "run": "Run a command, such as a test suite, on a temporary cluster.",
        "chaos": "Inject faults into the cluster or your application.",
        "explore": "Find the faults that an operator does not survive.",
        "fork": "Start a copy of the cluster under a new NAME.",
        "time": "Show or advance the time of a simulated cluster.",
        "kind": "Manage clusters with kind's commands and config files.",
        "envtest": "Run envtest suites on Kubus.",
    },
    "Administer a cluster": {
        "snapshot": "Save the cluster, and restore it.",
        "node": "List, add, remove and drain nodes.",
        "member": "Manage the members of the datastore.",
        "bundle": "Manage the credentials that other machines join with.",
        "kubeconfig": "Print the administrator's kubeconfig.",
        "certs": "Check and renew certificates.",
        "encryption": "Manage encryption at rest for Secrets.",
        "service": "Let systemd start the cluster at each boot.",
    },
    "Look into Kubus' actors": {
        "logs": "Print the log of an actor.",
        "call": "Call a bus method of an actor, or list its methods.",
        "tap": "Print the events that actors publish on the bus.",
        "restart": "Restart actors gracefully, one at a time.",
        "actor": "Stop, start or isolate an actor.",
        "kill": "Send a signal to an actor's process.",
    },
    "Other": {
        "version": "Print the versions of Kubus, its Kubernetes API, and Python.",
        "completion": "Print a completion script for the shell.",
    },
}
COMMANDS = {name: summary for summaries in COMMAND_GROUPS.values() for name, summary in summaries.items()}


def format_help() -> str:
    sections = ["Usage: kubus [OPTIONS] COMMAND [ARGS]...", f"  {DESCRIPTION}"]
    width = max(map(len, COMMANDS))
    for heading, summaries in [*COMMAND_GROUPS.items(), ("Options", OPTIONS)]:
        sections.append("\n".join([f"{heading}:", *(f"  {name:{width}}  {text}" for name, text in summaries.items())]))
    sections.append(textwrap.fill(EXIT_STATUS_HELP, HELP_COLUMNS, initial_indent="  ", subsequent_indent="  "))
    return "\n\n".join(sections)
