module kubus/kubustest

go 1.27
