module kubus/apigen

go 1.27.0
