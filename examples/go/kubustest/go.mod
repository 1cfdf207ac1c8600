module kubus/kubustest

go 1.21
