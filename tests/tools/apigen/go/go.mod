module kubus/apigen

go 1.26.0
