"""`kubus ui`: a live web dashboard. The command serves it, so nothing extra runs in the cluster.

server      the HTTP server, and a WebSocket per browser for updates and actions
actions     the actions that a user can trigger, including network partitions
state       the displayed rows with change tracking, and the event log
collect     updates the rows from the supervisor, the actors and the API server
rows        converts statuses and objects to rows
pod_steps   a Pod's lifecycle steps, with the source location of each
page/       the HTML, CSS and JavaScript
"""
