color: blue
image: kubus.local/toolbox:latest
